"""A finding in words. Replies are replicated state, so the words of a released rules version never change."""

from __future__ import annotations

from functools import lru_cache

from super_node.ledger.measurement.check_types import Check, Endpoint
from super_node.ledger.measurement.findings import (
    JOINED_LATE,
    LARGEST_NUMBER,
    LEAVES_TLS,
    MOVED,
    WITHHELD,
    Fault,
    FindingCode,
    split_condition,
    split_position,
    split_skipped,
    split_status,
)
from super_node.runtime.rules import NEWEST, Rules

REDIRECT_STATUSES = (301, 302, 303, 307, 308)
REFUSING_STATUSES = (401, 403)
MAX_PART = 100  # characters of a URL or a condition in a description

# Before Rules.CURL_PROBES.
_WORDS_8: dict[int, str] = {
    FindingCode.NOTHING: "no word",
    FindingCode.FORBIDDEN: "not tested, as checks.networks does not allow the address",
    FindingCode.BUSY: "too busy to test",
    FindingCode.STATUS: "{}",
    FindingCode.CONNECTED: "connected",
    FindingCode.PONG: "ping answered",
    FindingCode.WRONG_STATUS: "wrong status {}",
    FindingCode.NO_TEXT: "{} without the text",
    FindingCode.SLOW: "answered too slowly",
    FindingCode.CERTIFICATE_ENDS: "the certificate ends in {} days",
    FindingCode.BAD_CERTIFICATE: "the certificate is not trusted (OpenSSL's error {})",
    FindingCode.GARBLED: "connected, but no proper answer",
    FindingCode.STALLED: "connected, but no answer",
    FindingCode.REFUSED: "connection refused",
    FindingCode.TIMEOUT: "no answer",
    FindingCode.NO_ROUTE: "no route to it",
    FindingCode.NO_ADDRESS: "its name has no address",
    FindingCode.NO_PONG: "no answer to pings",
}
# Every failure of a probe names its layer or its condition.
_WORDS_9 = _WORDS_8 | {
    FindingCode.FORBIDDEN: "not probed, as checks.networks does not allow the address",
    FindingCode.BUSY: "too busy to probe",
    FindingCode.UNDIALABLE: "not probed, as this node cannot dial the address (no IPv6, or no route)",
    FindingCode.OFFLINE: "not probed, as this node's own network or resolver is down",
    FindingCode.UNUSABLE: "not probed, as this node cannot use the check (see its log)",
    FindingCode.WRONG_STATUS: "wrong status {} (HTTP)",
    FindingCode.NO_TEXT: "{} without the text (HTTP)",
    FindingCode.SLOW: "answered too slowly (HTTP)",
    FindingCode.CERTIFICATE_ENDS: "the certificate ends in {} days (TLS)",
    FindingCode.GARBLED: "connection accepted, but no proper answer",
    FindingCode.STALLED: "connection accepted, but no answer",
    FindingCode.WRONG_JSON: "wrong JSON (HTTP)",
    FindingCode.STALE: "stale: {} behind the median of its peers (HTTP)",
    FindingCode.TIMEOUT: "no answer to the connection attempt",
    FindingCode.NO_ROUTE: "no route to it (connection)",
    FindingCode.NO_ADDRESS: "its name has no address (DNS)",
}
_WORDS = _WORDS_9 | {
    FindingCode.PASSED: "all {} checks passed",
    FindingCode.NO_REPLY: "no reply to the ping or DNS query",
    FindingCode.UNMET: "a condition is not met",
    FindingCode.BEHIND: "stale: {} behind the median of its peers",
    FindingCode.GRPC_STATUS: "gRPC status {}",
    FindingCode.NOT_SERVING: "the health service does not report SERVING (gRPC)",
    FindingCode.DNS_ERROR: "response code {} (DNS)",
    FindingCode.NO_UPGRADE: "status {} instead of an upgrade to WebSocket (HTTP)",
    FindingCode.WRONG_PIN: "the certificate does not match PIN (TLS)",
}
# Findings that share a public code.
_SAME_AS = {
    FindingCode.NO_UPGRADE: FindingCode.WRONG_STATUS,
    FindingCode.BEHIND: FindingCode.STALE,
    FindingCode.WRONG_PIN: FindingCode.BAD_CERTIFICATE,
}
_GRPC_STATUSES = (
    *("CANCELLED", "UNKNOWN", "INVALID_ARGUMENT", "DEADLINE_EXCEEDED", "NOT_FOUND", "ALREADY_EXISTS"),
    *("PERMISSION_DENIED", "RESOURCE_EXHAUSTED", "FAILED_PRECONDITION", "ABORTED", "OUT_OF_RANGE"),
    "UNIMPLEMENTED: name a method of the server in the URL",
    *("INTERNAL", "UNAVAILABLE", "DATA_LOSS", "UNAUTHENTICATED"),
)
_DNS_ERRORS = ("FORMERR", "SERVFAIL", "NXDOMAIN", "NOTIMP", "REFUSED")
# By the Fault of FindingCode.UNMET: the finding whose public code it has, and the words.
_UNMET: dict[int, tuple[FindingCode, str]] = {
    Fault.NO_TEXT: (FindingCode.NO_TEXT, "the reply does not have the text"),
    Fault.NOT_JSON: (FindingCode.WRONG_JSON, "the reply is not JSON"),
    Fault.TOO_LARGE: (FindingCode.WRONG_JSON, "the reply is too large or too complex to evaluate"),
    Fault.NO_PATH: (FindingCode.WRONG_JSON, "the JSON has nothing at the path"),
    Fault.WRONG_VALUE: (FindingCode.WRONG_JSON, "the JSON has a wrong value at the path"),
    Fault.NO_NUMBER: (FindingCode.WRONG_JSON, "the JSON has no number at the path of FRESH"),
    Fault.NO_TIME: (FindingCode.WRONG_JSON, "the JSON has no timestamp at the path of AGE"),
    Fault.TOO_OLD: (FindingCode.STALE, "the timestamp is too old"),
    Fault.IN_FUTURE: (FindingCode.WRONG_JSON, "the timestamp is in the future"),
}
# By code and number.
_DETAILS: dict[tuple[int, int], str] = {
    **{
        (FindingCode.WRONG_STATUS, status): (
            f"wrong status {status} (HTTP; set or raise REDIRECTS to follow it)"
        )
        for status in REDIRECT_STATUSES
    },
    # No finding has these flags before Rules.FINDING_DETAILS.
    **{
        (FindingCode.WRONG_STATUS, LEAVES_TLS | status): (
            f"redirect {status} from https to http not followed, as it would send the URL's secret, its "
            "query or BODY without TLS (check the final https URL instead)"
        )
        for status in REDIRECT_STATUSES
    },
    **{
        (FindingCode.WRONG_STATUS, WITHHELD | status): (
            f"wrong status {status} after a redirect to another scheme, host or port, from which the "
            "password and headers were withheld (check the final URL instead)"
        )
        for status in REFUSING_STATUSES
    },
    (FindingCode.NO_TEXT, 0): "connection ended without the text",
    (FindingCode.SLOW, 0): "answered too slowly (connection)",
    (FindingCode.GARBLED, Fault.TCP): "connection accepted, but then reset",
    (FindingCode.GARBLED, Fault.TLS): "the TLS handshake failed",
    (FindingCode.GARBLED, Fault.NO_RESPONSE): "connection closed without an HTTP response",
    (FindingCode.GARBLED, Fault.HTTP): "the response is not valid HTTP",
    (FindingCode.GARBLED, Fault.INCOMPLETE): "the HTTP response broke off",
    (FindingCode.GARBLED, Fault.ENCODING): "the HTTP response cannot be decompressed",
    (FindingCode.GARBLED, Fault.REDIRECT): "an HTTP redirect to an invalid URL",
    (FindingCode.STALLED, Fault.TCP): "connection accepted, but the text did not arrive",
    (FindingCode.STALLED, Fault.TLS): "connected, but no answer to the TLS handshake",
    (FindingCode.STALLED, Fault.NO_RESPONSE): "connected, but no answer to the HTTP request",
    (FindingCode.STALLED, Fault.INCOMPLETE): "the HTTP response did not end",
    (FindingCode.WRONG_JSON, Fault.NOT_JSON): "the HTTP response is not JSON",
    (FindingCode.WRONG_JSON, Fault.TOO_LARGE): "the JSON is too large or too complex to evaluate (HTTP)",
    (FindingCode.WRONG_JSON, Fault.NO_PATH): "the JSON has nothing at the path (HTTP)",
    (FindingCode.WRONG_JSON, Fault.WRONG_VALUE): "the JSON has a wrong value at the path (HTTP)",
    (FindingCode.WRONG_JSON, Fault.NO_NUMBER): "the JSON has no number at the path of FRESH (HTTP)",
    (FindingCode.STALE, 0xFFFF): "stale: 65535 or more behind the median of its peers (HTTP)",
    (FindingCode.BEHIND, LARGEST_NUMBER): f"stale: {LARGEST_NUMBER} or more behind the median of its peers",
    (FindingCode.PASSED, 0): "passed",
    (FindingCode.GARBLED, Fault.NO_MESSAGE): "the WebSocket was closed without a reply",
    (FindingCode.GARBLED, Fault.WEBSOCKET): "the reply is not valid WebSocket",
    (FindingCode.GARBLED, Fault.GRPC): "the reply is not valid gRPC",
    (FindingCode.GARBLED, Fault.DNS): "the reply is not valid DNS",
    (FindingCode.GARBLED, Fault.STARTTLS): "the server did not accept STARTTLS",
    (FindingCode.STALLED, Fault.NO_MESSAGE): "the WebSocket opened, but no reply arrived",
    (FindingCode.STALLED, Fault.GRPC): "connected, but the gRPC call did not end",
    (FindingCode.STALLED, Fault.DNS): "connected, but no reply to the DNS query",
    (FindingCode.STALLED, Fault.STARTTLS): "connected, but no greeting or no reply to STARTTLS",
    (FindingCode.DNS_ERROR, 0): "the name has no record of this type (DNS)",
    **{
        (FindingCode.DNS_ERROR, code): f"response code {name} (DNS)"
        for code, name in enumerate(_DNS_ERRORS, 1)
    },
    **{
        (FindingCode.GRPC_STATUS, code): f"gRPC status {code} ({name})"
        for code, name in enumerate(_GRPC_STATUSES, 1)
    },
}
# Since Rules.PARTIAL_CHECKS.
_DETAILS_11 = _DETAILS | {
    (FindingCode.BUSY, JOINED_LATE): "not probed, as this node had just started or resumed",
    (FindingCode.FORBIDDEN, MOVED): (
        "moved to an address that checks.networks does not allow (DNS or redirect)"
    ),
    (FindingCode.UNDIALABLE, MOVED): "moved to an address that this node cannot dial (DNS or redirect)",
    (FindingCode.GARBLED, Fault.CLOSED_AT_ONCE): (
        "the WebSocket opened, but broke off or closed with a server error"
    ),
    (FindingCode.GARBLED, Fault.RPC_ERROR): "the reply is a JSON-RPC error (WebSocket)",
    (FindingCode.STALLED, Fault.STARTTLS): (
        "connected, but no greeting or no reply to STARTTLS (WITHIN waits longer)"
    ),
}
# By X509_V_ERR of OpenSSL's x509_vfy.h.
_CERTIFICATES = {
    9: "the certificate is not valid yet",
    10: "the certificate has expired",
    **dict.fromkeys((18, 19), "the certificate is self-signed"),
    20: "the certificate's issuer is unknown",
    **dict.fromkeys((62, 64), "the certificate is for another name"),
}


@lru_cache(maxsize=1000)  # most findings are alike
def describe(code: int, number: int, part: str = "", rules: int = NEWEST) -> tuple[str, str]:
    """Return a finding's public code and its description. part: from name_part, if it is known."""
    if code == FindingCode.PARTLY_PASSED:
        return "passed", _partly_passed(number, part)

    position = 0
    if rules >= Rules.CHECK_TYPES:
        position, number = split_position(code, number)
        details = _DETAILS_11 if rules >= Rules.PARTIAL_CHECKS else _DETAILS
        finding, description = _describe_finding(code, number, _WORDS, details)
    elif rules >= Rules.CURL_PROBES:
        finding, description = _describe_finding(code, number, _WORDS_9, _DETAILS)
    else:
        finding, description = _describe_finding_before_rules_9(code, number)

    if part:
        description = f"{part}: {description}"
    elif position:
        description = f"check {position}: {description}"
    return _SAME_AS.get(finding, finding).name.lower(), description


def _describe_finding(
    code: int, number: int, templates: dict[int, str], details: dict[tuple[int, int], str]
) -> tuple[FindingCode, str]:
    """Return the code under which a finding is shown, and its description without the name of the check."""
    finding = FindingCode(code) if code in templates else FindingCode.NOTHING
    template = templates[finding]

    if finding in (FindingCode.STATUS, FindingCode.PASSED):
        status, expiry = split_status(finding, number)
        description = _DETAILS.get((finding, status), template.format(status))
        if expiry is not None:
            description += " (certificate expires soon)"
        return finding, description

    general_description = template.format(number)
    if finding is FindingCode.BAD_CERTIFICATE:
        return finding, _CERTIFICATES.get(number, general_description) + " (TLS)"
    if finding is FindingCode.UNMET:
        fault = split_condition(number)[0]
        return _UNMET.get(fault, (FindingCode.WRONG_JSON, general_description))
    return finding, details.get((finding, number), general_description)


def _describe_finding_before_rules_9(code: int, number: int) -> tuple[FindingCode, str]:
    finding = FindingCode(code) if code in _WORDS_8 else FindingCode.NOTHING
    if finding is FindingCode.BAD_CERTIFICATE and number in _CERTIFICATES:
        return finding, _CERTIFICATES[number]
    return finding, _WORDS_8[finding].format(number)


def _partly_passed(number: int, part: str) -> str:
    cause, positions = split_skipped(number)
    clauses = [f"{part or f'check {each}'}: {_WORDS[cause]}" for each in positions[:1]]
    clauses += [f"check {each}: not probed" for each in positions[1:]]
    words = "; ".join([*clauses, "the rest passed"])
    _, expiry = split_status(FindingCode.PARTLY_PASSED, number)
    return words if expiry is None else f"{words} (certificate expires soon)"


def name_part(check: Check, code: int, number: int) -> str:
    """Return which of several checks, and which condition, a finding is about; "" if that is evident."""
    position, number = split_position(code, number)
    if code == FindingCode.PARTLY_PASSED:
        position = min(split_skipped(number)[1], default=0)
    if position > len(check.endpoints):
        return ""
    endpoint = check.endpoints[max(position - 1, 0)]
    place = _shortened(endpoint.url.partition("?")[0]) + (
        f" at {endpoint.connect}" if endpoint.connect else ""
    )
    condition = (
        _shortened(_condition(endpoint, *split_condition(number))) if code == FindingCode.UNMET else ""
    )
    return ", ".join(filter(None, (f"check {position} ({place})" if position else "", condition)))


def _condition(endpoint: Endpoint, fault: int, use: int) -> str:
    if fault == Fault.NO_TEXT and use < len(endpoint.texts):
        return f"TEXT {endpoint.texts[use]}"
    if fault in (Fault.NO_PATH, Fault.WRONG_VALUE) and use < len(endpoint.comparisons):
        return "JSON " + " ".join(endpoint.comparisons[use])
    if fault in (Fault.TOO_OLD, Fault.IN_FUTURE) and endpoint.age:
        return "AGE {} {}s".format(*endpoint.age)
    return ""


def _shortened(text: str) -> str:
    return text if len(text) <= MAX_PART else text[: MAX_PART - 1] + "…"
