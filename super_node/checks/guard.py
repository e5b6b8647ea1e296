"""Which addresses a node may dial: `checks.networks`.

The tables are ours, since `is_global` of ipaddress means something else from one Python to the next.
"""

from __future__ import annotations

import socket
from collections.abc import Iterable
from functools import lru_cache
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address, ip_network

from super_node.settings import PUBLIC

Address = IPv4Address | IPv6Address
MOST_CACHED = 32_768  # addresses or URLs: each turn needs the same ones again


def _networks(*texts: str) -> list[IPv4Network | IPv6Network]:
    return [ip_network(text) for text in texts]


# Only a network that lies within one of these lists an address of it. If two have the address, the narrower.
_SPECIAL = _networks(
    *("0.0.0.0/8", "127.0.0.0/8", "::/128", "::1/128"),  # this machine
    *("169.254.0.0/16", "fe80::/10"),  # link-local
    *("224.0.0.0/4", "255.255.255.255", "ff00::/8"),  # many machines at once
    # These carry an IPv4 address, which may be any: compatible, translated, local NAT64, Teredo, 6to4.
    *("::/96", "::ffff:0:0:0/96", "64:ff9b:1::/48", "2001::/32", "2002::/16"),
    # Where a cloud tells a machine its metadata and credentials.
    "169.254.169.254",  # most of them
    *("169.254.170.0/24", "fd00:ec2::/32"),  # AWS
    "168.63.129.16",  # Azure
    "fd20:ce::254",  # Google
    *("100.100.100.200", "fd00:100::100:200"),  # Alibaba
    *("192.0.0.192", "fd00:c1::a9fe:a9fe"),  # Oracle
    "fd00:a9fe:a9fe::1",  # Akamai
    *("169.254.42.42", "fd00:42::42"),  # Scaleway
)
_UNICAST = _networks("0.0.0.0/0", "2000::/3")
# What else the internet does not route, by IANA's registries of special-purpose addresses.
_NOT_PUBLIC = _networks(
    *("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10"),  # private, shared
    *("192.0.2.0/24", "198.51.100.0/24", "203.0.113.0/24", "2001:db8::/32", "3fff::/20"),  # documentation
    *("192.0.0.0/24", "192.88.99.0/24", "198.18.0.0/15", "240.0.0.0/4", "2001::/23"),  # protocols, reserved
)
_NAT64 = IPv6Network("64:ff9b::/96")  # how a machine without IPv4 reaches the address in the last 32 bits


@lru_cache(MOST_CACHED)
def address_of(text: str) -> Address:
    """::ffff:10.0.0.1 is 10.0.0.1, to the kernel too. Raises ValueError."""
    address = ip_address(text)
    return (address.ipv4_mapped or address) if isinstance(address, IPv6Address) else address


def has_route(address: Address) -> bool:
    """Whether this machine could send to an address. Connecting a UDP socket sends nothing."""
    family = socket.AF_INET if address.version == 4 else socket.AF_INET6
    try:
        with socket.socket(family, socket.SOCK_DGRAM) as sock:
            sock.connect((str(address), 9))
    except OSError:
        return False
    return True


class Guard:
    """networks: as in the settings."""

    def __init__(self, networks: Iterable[str]) -> None:
        words = {each.lower() for each in networks}
        self._public = PUBLIC in words
        self._listed = _networks(*words - {PUBLIC})
        self._verdict = lru_cache(MOST_CACHED)(self._decide)

    def allows(self, address: Address, /) -> bool:
        """address: from address_of."""
        return self._verdict(address)

    def _decide(self, address: Address) -> bool:
        translated = address in _NAT64
        if translated:
            address = IPv4Address(address.packed[-4:])
        listed = [each.prefixlen for each in self._listed if address in each]
        if special := [each.prefixlen for each in _SPECIAL if address in each]:
            return not translated and max(listed, default=0) >= max(special)
        return bool(listed) or (
            self._public
            and any(address in each for each in _UNICAST)
            and not any(address in each for each in _NOT_PUBLIC)
        )
