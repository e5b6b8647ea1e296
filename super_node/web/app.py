"""The Flask application: the one router of the HTTP port, and what all pages have in common."""

from __future__ import annotations

import io
import logging
import re
import threading
from collections.abc import Mapping
from datetime import datetime
from functools import cache, partial
from typing import IO, Any
from urllib.parse import urlencode

import flask
import h11
from flask import Flask, Response, request
from flask.templating import Environment
from werkzeug.exceptions import HTTPException, MethodNotAllowed

from super_node.commands import RefusedError
from super_node.operations import effects
from super_node.pay.currency_units import display
from super_node.raft.application.failures import BUSY
from super_node.raft.text.formatting import capitalized, counted, short_duration
from super_node.runtime.asking import ClusterError
from super_node.runtime.bidi import isolated_html
from super_node.runtime.formatting import figure
from super_node.runtime.program import PROGRAM
from super_node.runtime.titles import payout_title, period_title
from super_node.runtime.wording import user_label
from super_node.web import day_bars, for_people, gate, sessions
from super_node.web.charts import day_name
from super_node.web.forms import sentence
from super_node.web.jobs import DETACH_S, PageJob
from super_node.web.navigation import may, navigation
from super_node.web.pages import (
    HTML,
    INTERNAL_ERROR,
    MAX_BODY_BYTES,
    MAX_UPLOAD_BYTES,
    POLICY,
    TEXT,
    HttpRequest,
    Later,
    Page,
    PageError,
    refusal,
)
from super_node.web.routes import Route
from super_node.web.site import Site
from super_node.web.views import ROUTES
from super_node.web.visit import ENVIRON_KEY, Visit, visit
from super_node.web.wsgi import PathSegment, Rest, decoded_path, environ_of

# Requests that are running or waiting. Pushes, uploads and those of monitors are counted separately.
MOST_REQUESTS, MOST_UPLOADED = 128, 4
_OF_MONITORS = ("/metrics", "/status")
_INSTANT = ("/health/", "/static/")  # these never wait, and must be answered however busy the node is
_PUSH_BELOW_PATH = re.compile(r".+(/push/(?:[0-9a-f]{48}|-/test|-/lineage))")
_UNKNOWN = "monitoring.unknown"

log = logging.getLogger(__name__)


class _Request(flask.Request):
    def _get_file_stream(self, *_arguments: Any, **_options: Any) -> IO[bytes]:
        return io.BytesIO()  # an upload has accounts and secrets, so it is never written to a file


class _Templates(Environment):
    def make_globals(self, d: Mapping[str, Any] | None) -> dict[str, Any]:
        """Every page copies the globals for each of its templates, which is slow with Jinja's ChainMap."""
        return {**self.globals, **(d or {})}


class _App(Flask):
    jinja_environment = _Templates
    request_class, session_interface = _Request, sessions.Cookies()

    def dispatch_request(self) -> Any:
        """Run the view through the gate. A rule that web/views/ has not declared fails."""
        if isinstance(wrong := request.routing_exception, MethodNotAllowed):
            methods = sorted(wrong.valid_methods or ())
            route, arguments = route_of(request.path, methods[0])
            gate.admit(route, arguments)
            if visit.http.body is None:
                return gate.judge_large_body(False)
            return refusal(
                f"ERR only {' and '.join(methods)} are allowed", 405, ("Allow", ", ".join(methods))
            )
        return gate.run(ROUTES[request.endpoint or _UNKNOWN][0], request.view_args or {})

    def make_response(self, rv: Any) -> Response:
        if isinstance(rv, Page):
            return Response(rv.body, rv.code, rv.headers, content_type=rv.kind)
        return super().make_response(rv)


@cache
def flask_app() -> Flask:
    """Return the application. It has no state: each request brings its Site."""
    app = _App("super_node", static_folder=None)
    app.config.update(
        PROPAGATE_EXCEPTIONS=True,
        PROVIDE_AUTOMATIC_OPTIONS=False,
        MAX_FORM_MEMORY_SIZE=MAX_UPLOAD_BYTES,
        WTF_CSRF_ENABLED=False,  # the gate checks the token, also for a view without a form class
        WTF_CSRF_TIME_LIMIT=None,  # it ends with its session
        WTF_I18N_ENABLED=False,
    )
    app.debug = False  # whatever FLASK_DEBUG says
    app.url_map.merge_slashes = False
    app.url_map.converters.update(default=PathSegment, path=Rest)
    for routes in ROUTES.values():
        for each in routes:
            app.add_url_rule(each.rule, each.endpoint, methods=each.methods)
    app.register_error_handler(Exception, lambda error: app.make_response(_refused(error)))
    app.after_request(_finished)
    jinja = app.jinja_env
    jinja.trim_blocks = jinja.lstrip_blocks = True
    jinja.filters.update(money=display, moment=_moment, day=_day, counted=counted, sentence=sentence)
    jinja.filters.update(clock=_clock, figure=figure, percent=_percent, utc_day=day_name, user=user_label)
    jinja.filters.update(lasting=_lasting, period=period_title, payout=payout_title, capitalized=capitalized)
    jinja.filters.update(day_runs=day_bars.day_runs, days_in_words=day_bars.days_in_words)
    jinja.globals["DAY_KINDS"] = day_bars.KINDS
    jinja.globals.update(may=may, navigation=navigation)
    jinja.filters["roughly"] = lambda ms: short_duration(ms // 1000, in_minutes=True)
    jinja.globals.update(MAX_EFFECTS=effects.MAX_EFFECTS)
    jinja.globals.update(program=PROGRAM, visit=visit, page_url=_page_url, csrf_token=sessions.csrf_token)
    return app


def route_of(path: str, method: str = "GET") -> tuple[Route, dict[str, Any]]:
    """Return the route of a decoded path, and the path's variables."""
    try:
        endpoint, arguments = flask_app().url_map.bind("").match(path, method)
    except MethodNotAllowed as wrong:
        return route_of(path, min(wrong.valid_methods or ()))
    except HTTPException:
        endpoint, arguments = _UNKNOWN, {}
    return ROUTES[endpoint][0], dict(arguments)


class Application:
    """Answers the requests of one node."""

    def __init__(self, site: Site) -> None:
        self._site, self._app = site, flask_app()
        self._pages, self._monitors = threading.Semaphore(MOST_REQUESTS), threading.Semaphore(MOST_REQUESTS)
        self._uploads, self._pushes = threading.Semaphore(MOST_UPLOADED), threading.Semaphore(MOST_REQUESTS)

    def begin(self, http: HttpRequest) -> Page | Later:
        """Answer a request on a thread of its own. This call does not wait."""
        job, path = PageJob(), self._path_of(http)
        if path.startswith(_INSTANT):
            return self.answer(http, job)
        is_upload = len(http.body or b"") > MAX_BODY_BYTES
        places = self._uploads if is_upload else self._monitors if path in _OF_MONITORS else self._pages
        if path.startswith("/push/"):
            places = self._pushes
        if not places.acquire(blocking=False):
            return refusal(BUSY)
        thread = threading.Thread(
            target=self._run, args=(http, job, places), name="http-request", daemon=True
        )
        try:
            thread.start()
        except RuntimeError:  # the system's limit of threads
            places.release()
            return refusal(BUSY)
        return Later(job.result, DETACH_S, partial(self._detach, job))

    def _run(self, http: HttpRequest, job: PageJob, places: threading.Semaphore) -> None:
        with self._site.lanes.shared():
            page = self.answer(http, job)
        places.release()
        job.result.set_result(page)

    def _detach(self, job: PageJob) -> Page | None:
        if not job.user:
            return None
        url = f"{self._site.root}/jobs/{self._site.status().node_id}/{self._site.jobs.keep(job)}"
        return Page(303, TEXT, b"", (("Location", f"{url}?{urlencode({'next': job.again})}"),))

    def answer(self, http: HttpRequest, job: PageJob | None = None) -> Page:
        """Answer a request on this thread. A fault in one page must not stop the node."""
        its = Visit(self._site, http, job or PageJob())
        try:
            environ = environ_of(http, self._site.root, self._path_of(http))
            environ[ENVIRON_KEY] = its
            with environ["wsgi.input"], self._app.request_context(environ):
                response = self._app.full_dispatch_request()
                headers = [it for it in response.headers if it[0] not in ("Content-Type", "Content-Length")]
                # An invalid header must raise here, because on the HTTP thread it would stop the node.
                h11.Response(status_code=200, headers=[*response.headers])
                return Page(response.status_code, response.content_type, response.get_data(), tuple(headers))
        except Exception:
            log.exception("a page cannot be served")
            return INTERNAL_ERROR
        finally:
            its.close()

    def _path_of(self, http: HttpRequest) -> str:
        """A proxy may pass the path of web.url on, or remove it. A push may have a former path."""
        path, root = decoded_path(http.target.partition("?")[0]), self._site.root
        if root and f"{path}/".startswith(f"{root}/") and route_of(path)[0].endpoint == _UNKNOWN:
            path = path.removeprefix(root) or "/"
        push = _PUSH_BELOW_PATH.fullmatch(path)
        if push and route_of(path)[0].endpoint == _UNKNOWN:
            return push[1]
        return path


def _refused(error: Exception) -> Page:
    if isinstance(error, PageError):
        return error.page
    if isinstance(error, RefusedError | ClusterError):
        return refusal(str(error))
    if isinstance(error, HTTPException):
        return refusal(f"ERR {error.description}", error.code or 400)
    log.error("a page cannot be served", exc_info=error)
    return INTERNAL_ERROR


def _finished(given: Response) -> Any:
    response = for_people.explained(given)
    if response.content_type == HTML:
        response.set_data(isolated_html(response.get_data(as_text=True)))
        response.headers.setdefault("Content-Security-Policy", POLICY)
        response.headers.setdefault("Referrer-Policy", "no-referrer")
    tag, _ = response.get_etag()
    if tag and request.if_none_match.contains_weak(tag):  # a proxy that compresses a file makes its tag weak
        response.status_code, response.data = 304, b""
    return response


# --- For templates ---


def _page_url(page: int, parameter: str = "page") -> str:
    return f"{visit.url.partition('?')[0]}?{urlencode({**request.args, parameter: page})}"


def _moment(at_ms: int, seconds: bool = False) -> str:
    return f"{_day(at_ms)}, {_clock(at_ms, seconds)}"


def _clock(at_ms: int, seconds: bool = True) -> str:
    return datetime.fromtimestamp(at_ms / 1000, visit.zone).strftime("%H:%M:%S %Z" if seconds else "%H:%M %Z")


def _percent(value: float | None) -> str:
    return "–" if value is None else f"{value:.2f}%"


def _lasting(ms: int) -> str:
    return short_duration(-(-ms // 1000))


def _day(at_ms: int) -> str:
    return f"{datetime.fromtimestamp(at_ms / 1000, visit.zone):%-d %b %Y}"
