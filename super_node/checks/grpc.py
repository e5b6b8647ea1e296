"""The check types grpc and grpcs: one call over HTTP/2, judged by its `grpc-status`.

grpc://host:port                  asks the standard health service about the server
grpc://host:port/service          asks it about one service
grpc://host:port/service/method   calls the method with an empty request
"""

from __future__ import annotations

import re
import struct
import zlib

import pycurl

from super_node.checks.content import MOST_BYTES, Body, judge
from super_node.checks.curl import Client, CurlTransfer, header_lines, judge_expiry
from super_node.checks.dial import Attempt
from super_node.checks.result import ProbeError, Result
from super_node.ledger.measurement.check_types import Endpoint, Target
from super_node.ledger.measurement.findings import Fault, FindingCode

MOST_PIECES = 65_536  # of a reply, so that a reply in single bytes costs little
_HEALTH = "/grpc.health.v1.Health/Check"
_PREFIX = struct.Struct(">?I")  # of a message: whether it is compressed, and its length
_SERVICE_FIELD, _SERVING = b"\x0a", b"\x08\x01"  # of health.proto's request and response, in protobuf
_HEADERS = {"Content-Type": "application/grpc", "TE": "trailers", "Accept": ""}
_STATUS = re.compile(rb"grpc-status:\s*(\d{1,3})\s*")


async def probe(check: Endpoint, target: Target, attempt: Attempt, client: Client) -> Result:
    """See probe.TypeProbe."""
    if not pycurl.version_info()[4] & pycurl.VERSION_HTTP2:
        raise ProbeError(
            FindingCode.UNUSABLE, note="this node's libcurl lacks HTTP/2; install the wheel of pycurl"
        )
    name, request = target.path.strip("/"), b""
    if name and "/" not in name:  # TYPES limits it to 127 bytes, so its length takes one byte
        request = _SERVICE_FIELD + bytes([len(name)]) + name.encode()
    target = target._replace(path=f"/{name}" if "/" in name else _HEALTH)
    with _Call(client, await client.connect(check, target, attempt), check, target, attempt) as call:
        return await call.perform(request)


def _decompressed(reply: Body) -> Body:
    """Return a reply with its first message decompressed, if that has gzip or deflate. Servers compress
    even for a client that has not asked for it."""
    if not reply.data.startswith(b"\1"):
        return reply
    decoder, plain = zlib.decompressobj(32 + zlib.MAX_WBITS), Body(keep=True)  # 32: detect the format
    try:
        message = decoder.decompress(reply.data[_PREFIX.size :], MOST_BYTES)
    except zlib.error:
        return reply
    plain.add(_PREFIX.pack(False, len(message)) + message + decoder.unused_data)
    return plain


class _Call(CurlTransfer):
    _code: int | None = None
    _pieces = 0

    async def perform(self, request: bytes) -> Result:
        self._reply = Body(keep=True)
        self.attempt.if_late = Result(FindingCode.STALLED, Fault.GRPC)
        try:
            await self.start(
                {
                    pycurl.HTTP_VERSION: pycurl.CURL_HTTP_VERSION_2_PRIOR_KNOWLEDGE,
                    pycurl.HTTPHEADER: header_lines(self.check, _HEADERS),
                    pycurl.COPYPOSTFIELDS: _PREFIX.pack(False, len(request)) + request,
                }
            )
        except pycurl.error as error:  # an error after the status does not matter
            if self.opens == 1 and (failure := self.setup_failure(error)):
                raise failure from None
        if self._code is None:
            is_proxy_error = self.status() not in (0, 200)
            if is_proxy_error:
                return Result(FindingCode.WRONG_STATUS, self.status())
            return Result(FindingCode.GARBLED, Fault.GRPC)
        if self._code:
            return Result(FindingCode.GRPC_STATUS, self._code)
        reply = _decompressed(self._reply)
        if self.target.path.endswith(_HEALTH) and not reply.data.startswith(_SERVING, _PREFIX.size):
            return Result(FindingCode.NOT_SERVING)
        result, info = judge(self.check, 0, reply), self.curl.getinfo
        took_s = info(pycurl.TOTAL_TIME) - info(pycurl.PRETRANSFER_TIME)
        result.service_s = self.line.service_s(took_s, self.read_at, info(pycurl.SIZE_DOWNLOAD_T))
        return judge_expiry(result, self.check, self.validity())

    def on_header(self, line: bytes) -> None:
        if found := _STATUS.fullmatch(line):
            self._code = int(found[1])

    def on_body(self, piece: bytes) -> int | None:
        """Read on beyond the part that is kept, because the status follows the reply."""
        self._reply.add(piece)
        self._pieces += 1
        return 0 if self._pieces > MOST_PIECES else None
