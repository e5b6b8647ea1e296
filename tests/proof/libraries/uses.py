"""How programs use each library of pip. This runs among the libraries; contenders.py tells it what to do.

A use gets the URL of one node and a key, and returns the calls of its kind, which kinds.py describes.
"""

import asyncio
import inspect
import json
import logging
import socket
import socketserver
import subprocess
import sys
import tempfile
import threading
import time
import traceback
from functools import cache, partial
from pathlib import Path
from urllib.parse import urlsplit

FOLDER, TTL_S, LIMIT = Path(sys.argv[1]), int(sys.argv[2]), int(sys.argv[3])
HOUR_S = 3600
USES = {}


def use(kind, package, part=""):
    return lambda function: USES.setdefault((kind, package, part), function)


def in_background(function):
    threading.Thread(target=function, daemon=True).start()


# --- locks --------------------------------------------------------------------------------------------


def as_redis_py(client, key):
    lock = client.lock(key, timeout=TTL_S, blocking=False, thread_local=False)
    return {
        "take": lock.acquire,
        "release": lock.release,
        "renew": lambda: lock.extend(1) and lock.reacquire(),
    }


@use("lock", "redis")
def _(url, key):
    import redis

    return as_redis_py(redis.from_url(url), key)


@use("lock", "redis", "RedisCluster")
def _(url, key):
    import redis

    return as_redis_py(redis.RedisCluster.from_url(url), key)


@use("lock", "redis", "asyncio")
def _(url, key):
    import redis.asyncio

    lock = redis.asyncio.from_url(url).lock(key, timeout=TTL_S, blocking=False, thread_local=False)

    async def renew():
        return await lock.extend(1) and await lock.reacquire()

    return {"take": lock.acquire, "release": lock.release, "renew": renew}


@use("lock", "valkey")
def _(url, key):
    import valkey

    return as_redis_py(valkey.from_url(url), key)


@use("lock", "django-redis")
def _(url, key):
    return as_redis_py(django_redis(url), key)


@use("lock", "redlock-py")
def _(url, key):
    import redlock

    manager, held = redlock.Redlock([url], retry_count=1, retry_delay=0.01), []

    def take():
        held[:] = [manager.lock(key, TTL_S * 1000)]
        return bool(held[0])

    return {"take": take, "release": lambda: manager.unlock(held[0])}


@use("lock", "redlock")
def _(url, key):
    import redlock

    lock = redlock.RedLock(key, [{"url": url}], retry_times=1, retry_delay=10, ttl=TTL_S * 1000)
    return {"take": lock.acquire, "release": lock.release}


@use("lock", "python-redis-lock")
def _(url, key):
    import redis
    import redis_lock

    client = redis.from_url(url)
    lock = redis_lock.Lock(client, key, expire=TTL_S)

    def rest():
        for reset in lock.reset, partial(redis_lock.reset_all, client):
            assert lock.acquire(blocking=False) and lock.locked()
            reset()
            assert not lock.locked()

    take = partial(lock.acquire, blocking=False)
    return {"take": take, "release": lock.release, "renew": lock.extend, "rest": rest}


@use("lock", "pottery")
def _(url, key):
    import pottery
    import redis

    lock = pottery.Redlock(key=key, masters={redis.from_url(url)}, auto_release_time=TTL_S)

    def renew():
        lock.extend()
        assert 0 < lock.locked() <= TTL_S

    return {"take": partial(lock.acquire, blocking=False), "release": lock.release, "renew": renew}


@use("lock", "cashews")
def _(url, key):
    """Not `cache.lock()`, which lets everybody in who cannot reach the server. The cache below uses that."""
    import uuid

    store, mine = cashews(url), uuid.uuid4().hex
    return {"take": partial(store.set_lock, key, mine, TTL_S), "release": partial(store.unlock, key, mine)}


@use("lock", "dogpile.cache")
def _(url, key):
    mutex = dogpile(url).backend.get_mutex(key)
    return {"take": partial(mutex.acquire, wait=False), "release": mutex.release}


# --- counters -----------------------------------------------------------------------------------------


def as_django_counter(store, key):
    store.add(key, 0, HOUR_S)
    return {"count": partial(store.incr, key)}


@use("counter", "django")
def _(url, key):
    return as_django_counter(django_cache(url), key)


@use("counter", "django-redis")
def _(url, key):
    return as_django_counter(django_redis(url), key)


@use("counter", "django-redis", "ignore_key_check")
def _(url, key):
    return {"count": partial(django_redis(url).incr, key, ignore_key_check=True)}


@use("counter", "pottery")
def _(url, key):
    import pottery
    import redis

    ids = pottery.NextID(key=key, masters={redis.from_url(url)}, raise_on_redis_errors=True, num_tries=100)
    return {"count": partial(next, ids)}


@use("counter", "cashews")
def _(url, key):
    return {"count": partial(cashews(url).incr, key, expire=HOUR_S)}


@use("counter", "aiocache", "OptimisticLock")
def _(url, key):
    from aiocache.lock import OptimisticLock, OptimisticLockError

    store = aiocache(url)
    finished(store.increment(key, 0))

    async def count():
        while True:
            try:
                async with OptimisticLock(store, key) as lock:
                    value = await store.get(key) + 1
                    await lock.cas(value, ttl=HOUR_S)
                    return value
            except OptimisticLockError:
                continue

    return {"count": count}


# --- rate limits --------------------------------------------------------------------------------------


def admitted(response):
    assert response.status_code in (200, 429), response.text
    return response.status_code == 200


def with_limits(strategy, url, key):
    import limits

    store, limit = limits.storage.storage_from_string(url), limits.parse(f"{LIMIT}/hour")
    limiter = limits.strategies.STRATEGIES[strategy](store)

    def rest():
        limiter.clear(limit, key)
        assert limiter.hit(limit, key, cost=2)
        assert limiter.get_window_stats(limit, key).remaining == LIMIT - 2
        assert store.reset()
        assert limiter.get_window_stats(limit, key).remaining == LIMIT

    return {"hit": partial(limiter.hit, limit, key), "rest": rest}


for each in "fixed-window", "sliding-window-counter":
    use("limit", "limits", each)(partial(with_limits, each))


@use("limit", "slowapi")
def _(url, key):
    import fastapi
    import requests
    import slowapi
    import uvicorn

    app = fastapi.FastAPI()
    app.state.limiter = slowapi.Limiter(lambda: key, storage_uri=url, headers_enabled=True)

    @app.get("/")
    @app.state.limiter.limit(f"{LIMIT}/hour")
    def page(request: fastapi.Request):
        return fastapi.Response()

    listener = socket.create_server(("127.0.0.1", 0))
    in_background(partial(uvicorn.Server(uvicorn.Config(app, log_config=None)).run, [listener]))
    return {"hit": lambda: admitted(requests.get(f"http://127.0.0.1:{listener.getsockname()[1]}"))}


@use("limit", "flask-limiter")
def _(url, key):
    import flask_limiter

    app = flask()
    limiter = flask_limiter.Limiter(lambda: key, app=app, storage_uri=url, headers_enabled=True)
    app.get("/")(limiter.limit(f"{LIMIT}/hour")(lambda: ""))
    return {"hit": lambda: admitted(app.test_client().get("/"))}


@use("limit", "cashews")
def _(url, key):
    @cashews(url).rate_limit(LIMIT, HOUR_S, key=key, action=lambda: False)
    async def hit():
        return True

    return {"hit": hit}


# --- caches, sessions and results ---------------------------------------------------------------------


@cache
def django_settings():
    from django.conf import settings

    settings.configure(SECRET_KEY="test")


def django_cache(url):
    from django.core.cache.backends.redis import RedisCache

    django_settings()
    return RedisCache(url, {})


def django_redis(url):
    from django_redis.cache import RedisCache

    django_settings()
    return RedisCache(url, {})


def cashews(url):
    """Left to itself it swallows errors, and waits one second for an answer: an election may take longer."""
    import cashews

    store = cashews.Cache()
    store.setup(url, suppress=False, socket_timeout=10)
    return store


def aiocache(url):
    import aiocache

    return aiocache.RedisCache(endpoint=urlsplit(url).hostname, port=urlsplit(url).port)


def dogpile(url):
    from dogpile.cache import make_region

    lock = {"distributed_lock": True, "lock_timeout": TTL_S, "thread_local_lock": False}
    arguments = {"url": url, "redis_expiration_time": HOUR_S, **lock}
    return make_region().configure("dogpile.cache.redis", arguments=arguments)


def flask(**config):
    import flask

    app = flask.Flask("test")
    app.config.update(config)
    return app


def as_cache(store, **others):
    return {"set": store.set, "get": store.get, "delete": store.delete, "clear": store.clear, **others}


@use("cache", "django")
def _(url, key):
    return as_cache(django_cache(url))


@use("cache", "django", "sessions")
def _(url, key):
    from django.contrib.sessions.backends.cache import SessionStore

    store = django_cache(url)

    def session(ticket=None):
        found = SessionStore(ticket)
        found._cache = store  # the settings can name only one node
        return found

    def log_in(name, value):
        new = session()
        new["value"] = value
        new.save()
        return new.session_key

    return {
        "set": log_in,
        "get": lambda it: session(it).get("value"),
        "delete": lambda it: session(it).flush(),
    }


@use("cache", "django-redis")
def _(url, key):
    store = django_redis(url)
    return as_cache(store, delete=lambda name: store.delete_pattern(f"{name}*"))


@use("cache", "cashews")
def _(url, key):
    store = cashews(url)

    async def under_lock(name, value):
        async with store.lock(f"{name}-lock", TTL_S):
            await store.set(name, value, HOUR_S)

    return as_cache(store, set=under_lock)


@use("cache", "aiocache")
def _(url, key):
    from aiocache.lock import RedLock  # by its own docs it only spares work, and excludes nobody

    store = aiocache(url)

    async def under_lock(name, value):
        async with RedLock(store, name, TTL_S):
            await store.set(name, value, HOUR_S)

    return as_cache(store, set=under_lock)


@use("cache", "flask-caching")
def _(url, key):
    import flask_caching

    return as_cache(flask_caching.Cache(flask(CACHE_TYPE="RedisCache", CACHE_REDIS_URL=url)))


@use("cache", "flask-session")
def _(url, key):
    import flask_session
    import redis
    from flask import session

    app = flask(SESSION_TYPE="redis", SESSION_REDIS=redis.from_url(url))
    flask_session.Session(app)
    app.put("/<value>", endpoint="in")(lambda value: session.update(value=value) or "")
    app.get("/", endpoint="who")(lambda: [session.get("value")])
    app.delete("/", endpoint="out")(lambda: session.clear() or "")
    browser = app.test_client(use_cookies=False)
    return {
        "set": lambda name, value: browser.put(f"/{value}").headers["Set-Cookie"].split(";")[0],
        "get": lambda cookie: browser.get("/", headers={"Cookie": cookie}).json[0],
        "delete": lambda cookie: browser.delete("/", headers={"Cookie": cookie}).status,
    }


@use("cache", "dogpile.cache")
def _(url, key):
    region = dogpile(url)

    def create(name, value):
        region.get_or_create(name, lambda: value)

    return {"set": create, "get": lambda name: region.get(name) or None, "delete": region.delete}


WORKER = """
import celery, json, sys
app = celery.Celery(**json.loads(sys.argv[1]))
@app.task(name="echo")
def echo(value): return value
app.worker_main(["--quiet", "worker", "--pool=solo", "--without-mingle", "--without-gossip"])
"""


@use("cache", "celery")
def _(url, key):
    """All clients share one worker, which stores its results through the first one's node."""
    import celery

    folder, outbox = FOLDER / key, Path(tempfile.mkdtemp(dir=FOLDER))
    options = {"data_folder_in": str(folder), "control_folder": str(folder), "data_folder_out": str(outbox)}
    changes = {"broker_transport_options": {**options, "polling_interval": 0.02}}
    changes |= {"worker_enable_remote_control": False, "result_backend_thread_safe": True}
    settings = {"broker": "filesystem://", "backend": url, "changes": changes, "set_as_current": False}
    if not folder.exists():
        folder.mkdir()
        subprocess.Popen([sys.executable, "-c", WORKER, json.dumps(settings)], stdout=sys.stderr)
    app = celery.Celery(**settings)

    def work(name, value):
        result = app.send_task("echo", [value])
        # Celery does not wait for its subscription, so a worker that is quicker would publish to nobody.
        channel, deadline = app.backend.get_key_for_task(result.id), time.monotonic() + 30
        while not app.backend.client.pubsub_numsub(channel)[0][1]:
            assert time.monotonic() < deadline, "the subscription does not begin"
            time.sleep(0.005)
        for message in outbox.iterdir():  # the worker would read one that is half written
            message.rename(folder / message.name)
        assert result.get(timeout=30) == value
        return result.id

    return {
        "set": work,
        "get": lambda task: app.AsyncResult(task).result,
        "delete": lambda task: app.AsyncResult(task).forget(),
    }


# --- messages -----------------------------------------------------------------------------------------


@use("messages", "python-socketio")
def _(url, key):
    import socketio
    from werkzeug.serving import make_server

    server = socketio.Server(async_mode="threading", client_manager=socketio.RedisManager(url, channel=key))
    web = make_server("127.0.0.1", 0, socketio.WSGIApp(server), threaded=True)
    in_background(web.serve_forever)
    browser, heard = socketio.Client(), []
    browser.on("news", heard.append)
    browser.connect(f"http://127.0.0.1:{web.port}", transports=["polling"], wait_timeout=30)
    return {"send": partial(server.emit, "news"), "heard": lambda: heard}


# --- the other end of contenders.py -------------------------------------------------------------------

LOOP = asyncio.new_event_loop()


def finished(result):
    async def awaited():
        return await result

    return (
        asyncio.run_coroutine_threadsafe(awaited(), LOOP).result() if inspect.isawaitable(result) else result
    )


class Contender(socketserver.StreamRequestHandler):
    def handle(self):
        def begin(kind, package, part, url, key):
            calls.update(USES[kind, package, part](url, key))
            return list(calls)

        calls = {"begin": begin}
        for line in self.rfile:
            name, *arguments = json.loads(line)
            try:
                answer = {"result": finished(calls[name](*arguments))}
            except Exception:  # noqa: BLE001 - the test judges it
                answer = {"error": traceback.format_exc(-4)}
            self.wfile.write(json.dumps(answer, default=repr).encode() + b"\n")


logging.disable()  # clients of a killed node would fill the screen
in_background(LOOP.run_forever)
with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Contender) as listener:
    listener.handle_error = lambda *_: None  # the test has stopped waiting for an answer
    print(json.dumps({"port": listener.server_address[1], "uses": list(USES)}))
    listener.serve_forever()
