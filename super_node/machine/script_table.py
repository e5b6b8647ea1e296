"""The Lua scripts that a node supports, by their SHA-1, and the lookup for EVAL and EVALSHA.

machine/scripts.py implements each script in Python.

To add a script, run `make libraries NEWEST=1`. It tests the newest releases of the client libraries, and
prints the scripts that they send and that are missing here. Add a row to TABLE under a new rules version,
which is a version of the state machine's behavior (runtime/rules.py). All nodes then support the script from
the log entry that activates this version. A row that has been released must never change.
"""

from __future__ import annotations

from hashlib import sha1

from super_node.commands import Arguments, Error, RefusedError, Reply, integer
from super_node.machine import scripts as impl
from super_node.machine.scripts import Script, in_any_database
from super_node.machine.strings import KeyValue
from super_node.runtime.rules import Rules

# The scripts by the rules version that introduced them. A row has the script's SHA-1, its implementation, and
# the releases of the library that send the script.
TABLE: dict[Rules, list[tuple[str, Script, str]]] = {
    Rules.SCRIPTS: [
        # pip
        ("c3f8721cbb97f72bc19e972846bd7aaf91901658", impl.delete_if_mine, "redis 3.0-8.2, valkey 6.0-6.2"),
        ("1cac51482acf5858da00f6d685d68f886cd6b6b2", impl.renew_if_mine, "redis 3.1-8.1, valkey 6.0-6.2"),
        ("a4e8783852e6b949f9ef3a97212805108459a890", impl.extend_if_mine, "redis 3.5-8.1, valkey 6.0-6.2"),
        ("86adac77e1e4eac7090cbbe12386ad98a2b4124c", impl.renew_if_positive, "redis 8.2"),
        ("f335028e570b0f7f958d558097d9857b8dd9b09b", impl.extend_if_positive, "redis 8.2"),
        ("f4a7da3e5d8ea3b46642af08427151cae0190400", impl.count_if_exists, "django-redis 4.10-7.0"),
        ("4d15273b16b10c15e1d9202cbe93c959ab7d250b", impl.count, "django-redis 4.10-7.0"),
        ("4e92fdc63815b3a0a2dd1c1df3694de73607c88d", impl.delete_if_mine, "redlock-py 1.0.8"),
        ("fc03c85cef965af38f17fef05d68cc66c7d85c96", impl.delete_if_mine, "redlock 1.2"),
        ("90da91872223f85eb1376a17e3c4df21ace8c54b", impl.delete_with_status, "python-redis-lock 3.6-4.0"),
        ("fed16109024d968d9496e4140fe1355bac05ebff", impl.renew_with_status, "python-redis-lock 3.6-4.0"),
        ("afbc8014508f92e446b56567e8ba600e811c1bd5", impl.force_delete, "python-redis-lock 3.6-4.0"),
        ("b121d3548d693116c3851b63befe947e49f28c7c", impl.delete_all_locks, "python-redis-lock 3.5-4.0"),
        ("a4aada0b36710970eedaaaeec4a6b7d8c78c4f80", impl.delete_if_mine, "pottery 2.0-3.0"),
        ("ba015a80261b616e7a62d35df0b8e3edbe6c9414", impl.renew_if_mine, "pottery 2.0-3.0"),
        ("f5f7bd3a3aa4a63c507c1155c5ea1219b350d992", impl.time_left_if_mine, "pottery 2.0-3.0"),
        ("556429c2d8baca516a475ebb22d380cbccae7313", impl.set_if_higher, "pottery 2.0-3.0"),
        ("b948f76fda6b97319d3426a2fb42b0d4f02c7146", impl.delete_if_mine, "cashews 5.1-7.6"),
        ("0f8a745c1b5efe281bd1299ea0d1b2994c6ae601", impl.count_from_one, "cashews 5.3-7.6"),
        ("ae3671744a5dbb24ea37ef607b8b10ac7856d43e", impl.delete_if_mine, "aiocache 0.11-0.12"),
        ("782e993d12091daacc7a3164ddf5c4624fe56042", impl.set_if_unchanged, "aiocache 0.11-0.12"),
        ("628bd136a573a06b346879695681af12ccef300f", impl.count_from_zero, "limits 2.3-5.8"),
        ("f2994557f1daca13bfef97c2a31ca4b174e031ca", impl.delete_matching, "limits 2.1-5.8"),
        ("e8ac2a60cb040b0dbb56815a1e9c6fd032ce62e7", impl.count_in_sliding_window, "limits 4.1-5.8"),
        ("e7a0a27d4101baabb124af209bb0245197a359a1", impl.show_sliding_window, "limits 4.1-5.8"),
        # npm
        ("e5a322e2634ef59a516e8ea150cb085afafee684", impl.take_if_all_free, "redlock 4.1-4.2"),
        ("ce46f80993d5dac20dd066eb301a4e37994bdbed", impl.renew_if_all_mine, "redlock 4.2"),
        ("0f0f23b9048b36752b5be114f357ba083449f908", impl.delete_all_mine, "redlock 4.2"),
        ("96da70f7716f27d278a5218544df37fd8b0a5e4c", impl.take_if_all_free, "redlock 5.0.0-beta"),
        ("aed6f382e410db8ba7926d4e5e9aab410bf2a78a", impl.renew_if_all_mine, "redlock 5.0.0-beta"),
        ("e4612211c9f8f51c257e26e056b0a654b3187242", impl.delete_all_mine, "redlock 5.0.0-beta"),
        ("1b77b94aa78451d55dfa97e18819bfbfc596cb5b", in_any_database(impl.take_if_all_free),
         "@sesamecare-oss/redlock 1.3-1.4"),
        ("820e9778d2b6733e9ed771e4be90ae73a95a6f3b", in_any_database(impl.renew_if_all_mine),
         "@sesamecare-oss/redlock 1.3-1.4"),
        ("df51f6837dcfe303d334e6abea9aeae192bab216", in_any_database(impl.delete_all_mine),
         "@sesamecare-oss/redlock 1.3-1.4"),
        ("7157921a7cc7cfba979acf6d63f073151df17d12", impl.delete_if_mine, "redis-semaphore 5.0-5.8"),
        ("594683e49a64ebaf975caf5f8079a1d097c438f1", impl.renew_if_mine, "redis-semaphore 5.3.1-5.8"),
        ("a1de965f42e177aa339706bd580f049065eca79a", impl.count_points, "rate-limiter-flexible 2.3-11.7"),
        ("3f424a504987d231baa2e19159bb5def8ad32f87", impl.hit, "rate-limit-redis 3.0-4.2.0"),
        ("b829ec02dca78a148dfc75dd3c86f488ed007c68", impl.hit, "rate-limit-redis 4.2.1-4.2.2"),
        ("81dbecea94d2d10514719b20ed51faf711529d9d", impl.hit_or_restart, "rate-limit-redis 4.2.3-5.0"),
        ("895b92e1712734e1b464999be23953485475357b", impl.hit_in_window, "rate-limit-redis 6.0"),
        ("6aeb97ed6086dcdeafdc6fda3999a0d0e38ec96a", impl.show_value, "rate-limit-redis 4.1.1-6.0"),
        ("b8a19d47785922bb04e7a9fdb49e90d89be1b8af", impl.hit_with_backoff, "@fastify/rate-limit 10.3-11.3"),
        ("4c7d9ef62b3d4f8efd8d11d5d2fd1a56b1e723bc", impl.show_hits, "@fastify/rate-limit 11.1-11.3"),
        ("c43d1245d5500bac51b51a1703d337401846a9fc", impl.undo_hit, "@fastify/rate-limit 11.3"),
    ],
}  # fmt: skip

KNOWN = {sha.encode(): (script, rules) for rules, rows in TABLE.items() for sha, script, _ in rows}

# A client can wrap EVAL in the command ONCE, which stores the reply in the replicated state for retries. The
# texts below must therefore never change, or nodes of different releases would store different replies.
UNKNOWN = "ERR unknown script"
_INSTEAD = (
    "a super node runs no Lua, only the scripts of the libraries in docs/redis.md. Use a release named "
    "there, or SET NX, SET IFEQ, DELEX IFEQ, INCR, or WATCH with MULTI"
)


def sha_of(text: bytes) -> bytes:
    """Return the SHA-1 in hex by which EVALSHA names a script."""
    return sha1(text, usedforsecurity=False).hexdigest().encode()


def unknown(sha: bytes) -> Error:
    """Return the error for a client that has sent the text of an unsupported script."""
    return Error(f"{UNKNOWN} {sha.decode()}: {_INSTEAD}")


def run(kv: KeyValue, rules: int, arguments: Arguments) -> Reply:
    """Execute `EVAL script numkeys [key ...] [arg ...]`, or EVALSHA. `rules` is the active rules version."""
    keys_end = _keys_end(arguments)
    sha = _sha(arguments)
    row = KNOWN.get(sha)  # the script, and the rules version that introduced it
    if row is None or row[1] > rules:
        # EVALSHA gets NOSCRIPT, as in Redis. A library then retries with EVAL, which gets the final error.
        return unknown(sha) if _has_text(arguments) else Error(f"NOSCRIPT No matching script: {_INSTEAD}")

    script = row[0]
    keys = arguments[3:keys_end]
    script_arguments = arguments[keys_end:]
    if len(keys) < script.keys or len(script_arguments) < len(script.takes):
        return Error(f"ERR this script takes at least {script.keys} keys and {len(script.takes)} arguments")
    return script.function(kv, keys, script_arguments)


def calls(arguments: Arguments) -> tuple[Arguments, Arguments]:
    """Return the commands and the keys for which a user needs permissions to run this EVAL or EVALSHA.

    Both lists are empty for an unknown script or an invalid number of keys, which run() rejects anyway."""
    row = KNOWN.get(_sha(arguments))
    try:
        keys = arguments[3 : _keys_end(arguments)]
    except RefusedError:
        return [], []
    if row is None:
        return [], []

    script = row[0]
    return script.calls, keys


def _has_text(arguments: Arguments) -> bool:
    """Return whether the command is EVAL, which has the script's text, rather than EVALSHA."""
    return len(arguments[0]) == len(b"EVAL")


def _sha(arguments: Arguments) -> bytes:
    text_or_sha = arguments[1]
    return sha_of(text_or_sha) if _has_text(arguments) else text_or_sha.lower()


def _keys_end(arguments: Arguments) -> int:
    """Return the position after the last key. Raise RefusedError if `numkeys` is invalid."""
    key_count = integer(arguments[2])
    if key_count < 0:
        raise RefusedError("ERR Number of keys can't be negative")
    if key_count > len(arguments) - 3:
        raise RefusedError("ERR Number of keys can't be greater than number of args")
    return 3 + key_count
