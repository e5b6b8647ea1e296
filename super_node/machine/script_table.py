"""The Lua scripts that a node supports, by their SHA-1, and the lookup for EVAL and EVALSHA.

machine/scripts.py implements each script in Python.

To add a script, run `make libraries NEWEST=1`, which names the unknown scripts and prints their text. Add a
row under a new rules version (runtime/rules.py), so that all nodes support the script from the same log entry
on. A row that has been released must never change.
"""

from __future__ import annotations

from hashlib import sha1

from super_node.commands import Arguments, Error, RefusedError, Reply, integer
from super_node.machine import scripts as does
from super_node.machine.scripts import Script, in_any_database
from super_node.machine.strings import KeyValue
from super_node.runtime.rules import Rules

# The scripts by the rules version that introduced them. A row has the script's SHA-1, its implementation, and
# the releases of the library that send the script.
TABLE: dict[Rules, list[tuple[str, Script, str]]] = {
    Rules.SCRIPTS: [
        # pip
        ("c3f8721cbb97f72bc19e972846bd7aaf91901658", does.delete_if_mine, "redis 3.0-8.2, valkey 6.0-6.2"),
        ("1cac51482acf5858da00f6d685d68f886cd6b6b2", does.renew_if_mine, "redis 3.1-8.1, valkey 6.0-6.2"),
        ("a4e8783852e6b949f9ef3a97212805108459a890", does.extend_if_mine, "redis 3.5-8.1, valkey 6.0-6.2"),
        ("86adac77e1e4eac7090cbbe12386ad98a2b4124c", does.renew_but_never_end, "redis 8.2"),
        ("f335028e570b0f7f958d558097d9857b8dd9b09b", does.extend_but_never_end, "redis 8.2"),
        ("f4a7da3e5d8ea3b46642af08427151cae0190400", does.count_if_there, "django-redis 4.10-7.0"),
        ("4d15273b16b10c15e1d9202cbe93c959ab7d250b", does.count, "django-redis 4.10-7.0"),
        ("4e92fdc63815b3a0a2dd1c1df3694de73607c88d", does.delete_if_mine, "redlock-py 1.0.8"),
        ("fc03c85cef965af38f17fef05d68cc66c7d85c96", does.delete_if_mine, "redlock 1.2"),
        ("90da91872223f85eb1376a17e3c4df21ace8c54b", does.delete_or_say_why, "python-redis-lock 3.6-4.0"),
        ("fed16109024d968d9496e4140fe1355bac05ebff", does.renew_or_say_why, "python-redis-lock 3.6-4.0"),
        ("afbc8014508f92e446b56567e8ba600e811c1bd5", does.delete_anyway, "python-redis-lock 3.6-4.0"),
        ("b121d3548d693116c3851b63befe947e49f28c7c", does.delete_all_locks, "python-redis-lock 3.5-4.0"),
        ("a4aada0b36710970eedaaaeec4a6b7d8c78c4f80", does.delete_if_mine, "pottery 2.0-3.0"),
        ("ba015a80261b616e7a62d35df0b8e3edbe6c9414", does.renew_if_mine, "pottery 2.0-3.0"),
        ("f5f7bd3a3aa4a63c507c1155c5ea1219b350d992", does.time_left_if_mine, "pottery 2.0-3.0"),
        ("556429c2d8baca516a475ebb22d380cbccae7313", does.set_if_higher, "pottery 2.0-3.0"),
        ("b948f76fda6b97319d3426a2fb42b0d4f02c7146", does.delete_if_mine, "cashews 5.1-7.6"),
        ("0f8a745c1b5efe281bd1299ea0d1b2994c6ae601", does.count_from_one, "cashews 5.3-7.6"),
        ("ae3671744a5dbb24ea37ef607b8b10ac7856d43e", does.delete_if_mine, "aiocache 0.11-0.12"),
        ("782e993d12091daacc7a3164ddf5c4624fe56042", does.set_if_unchanged, "aiocache 0.11-0.12"),
        ("628bd136a573a06b346879695681af12ccef300f", does.count_from_zero, "limits 2.3-5.8"),
        ("f2994557f1daca13bfef97c2a31ca4b174e031ca", does.delete_matching, "limits 2.1-5.8"),
        ("e8ac2a60cb040b0dbb56815a1e9c6fd032ce62e7", does.count_in_sliding_window, "limits 4.1-5.8"),
        ("e7a0a27d4101baabb124af209bb0245197a359a1", does.show_sliding_window, "limits 4.1-5.8"),
        # npm
        ("e5a322e2634ef59a516e8ea150cb085afafee684", does.take_if_all_free, "redlock 4.1-4.2"),
        ("ce46f80993d5dac20dd066eb301a4e37994bdbed", does.renew_if_all_mine, "redlock 4.2"),
        ("0f0f23b9048b36752b5be114f357ba083449f908", does.delete_all_mine, "redlock 4.2"),
        ("96da70f7716f27d278a5218544df37fd8b0a5e4c", does.take_if_all_free, "redlock 5.0.0-beta"),
        ("aed6f382e410db8ba7926d4e5e9aab410bf2a78a", does.renew_if_all_mine, "redlock 5.0.0-beta"),
        ("e4612211c9f8f51c257e26e056b0a654b3187242", does.delete_all_mine, "redlock 5.0.0-beta"),
        ("1b77b94aa78451d55dfa97e18819bfbfc596cb5b", in_any_database(does.take_if_all_free),
         "@sesamecare-oss/redlock 1.3-1.4"),
        ("820e9778d2b6733e9ed771e4be90ae73a95a6f3b", in_any_database(does.renew_if_all_mine),
         "@sesamecare-oss/redlock 1.3-1.4"),
        ("df51f6837dcfe303d334e6abea9aeae192bab216", in_any_database(does.delete_all_mine),
         "@sesamecare-oss/redlock 1.3-1.4"),
        ("7157921a7cc7cfba979acf6d63f073151df17d12", does.delete_if_mine, "redis-semaphore 5.0-5.8"),
        ("594683e49a64ebaf975caf5f8079a1d097c438f1", does.renew_if_mine, "redis-semaphore 5.3.1-5.8"),
        ("a1de965f42e177aa339706bd580f049065eca79a", does.count_points, "rate-limiter-flexible 2.3-11.7"),
        ("3f424a504987d231baa2e19159bb5def8ad32f87", does.hit, "rate-limit-redis 3.0-4.2.0"),
        ("b829ec02dca78a148dfc75dd3c86f488ed007c68", does.hit, "rate-limit-redis 4.2.1-4.2.2"),
        ("81dbecea94d2d10514719b20ed51faf711529d9d", does.hit_or_begin, "rate-limit-redis 4.2.3-5.0"),
        ("895b92e1712734e1b464999be23953485475357b", does.hit_in_window, "rate-limit-redis 6.0"),
        ("6aeb97ed6086dcdeafdc6fda3999a0d0e38ec96a", does.show_value, "rate-limit-redis 4.1.1-6.0"),
        ("b8a19d47785922bb04e7a9fdb49e90d89be1b8af", does.hit_with_backoff, "@fastify/rate-limit 10.3-11.3"),
        ("4c7d9ef62b3d4f8efd8d11d5d2fd1a56b1e723bc", does.show_hits, "@fastify/rate-limit 11.1-11.3"),
        ("c43d1245d5500bac51b51a1703d337401846a9fc", does.take_hit_back, "@fastify/rate-limit 11.3"),
    ],
}  # fmt: skip

KNOWN = {sha.encode(): (script, rules) for rules, rows in TABLE.items() for sha, script, _ in rows}

# A session may store these replies, which makes them replicated state. So their text must never change.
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


def run(kv: KeyValue, rules: int, words: Arguments) -> Reply:
    """Execute EVAL or EVALSHA. `rules` is the active rules version."""
    first_argument, sha = _first_argument(words), _sha(words)
    known = KNOWN.get(sha)
    if known is None or known[1] > rules:
        # Libraries send the text once they hear NOSCRIPT.
        return unknown(sha) if _has_text(words) else Error(f"NOSCRIPT No matching script: {_INSTEAD}")
    script, keys, arguments = known[0], words[3:first_argument], words[first_argument:]
    if len(keys) < script.keys or len(arguments) < len(script.takes):
        return Error(f"ERR this script takes at least {script.keys} keys and {len(script.takes)} arguments")
    return script.function(kv, keys, arguments)


def calls(words: Arguments) -> tuple[Arguments, Arguments]:
    """Return the commands and the keys for which a user needs permissions to run this EVAL or EVALSHA.

    Both lists are empty for an unknown script or an invalid number of keys, which run() rejects anyway."""
    known = KNOWN.get(_sha(words))
    try:
        keys = words[3 : _first_argument(words)]
    except RefusedError:
        known, keys = None, []
    return ([], []) if known is None else (known[0].calls, keys)  # else it will be refused


def _has_text(words: Arguments) -> bool:
    """Return whether the command is EVAL, which has the script's text, rather than EVALSHA."""
    return len(words[0]) == len(b"EVAL")


def _sha(words: Arguments) -> bytes:
    return sha_of(words[1]) if _has_text(words) else words[1].lower()


def _first_argument(words: Arguments) -> int:
    """Return the position after the last key. Raise RefusedError if `numkeys` is invalid."""
    count = integer(words[2])
    if count < 0:
        raise RefusedError("ERR Number of keys can't be negative")
    if count > len(words) - 3:
        raise RefusedError("ERR Number of keys can't be greater than number of args")
    return 3 + count
