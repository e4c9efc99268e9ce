"""IP addresses and networks as dfs compares them.  Pure.

A socket for both families shows the IPv4 client ``192.0.2.1`` as ``::ffff:192.0.2.1``, and so do some proxies.  Both
forms are the same client, whichever a policy or a flag names.
"""

from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address, ip_network

MAPPED_PREFIX_BITS = 96


def parse_ip(text: str) -> IPv4Address | IPv6Address:
    """Parse an IP address.  An IPv4-mapped one becomes IPv4.  Raises ValueError."""
    address = ip_address(text)
    mapped = address.ipv4_mapped if isinstance(address, IPv6Address) else None
    return address if mapped is None else mapped


def parse_network(text: str) -> IPv4Network | IPv6Network:
    """Parse an IP address or network.  One within ``::ffff:0:0/96`` becomes IPv4.  Raises ValueError."""
    network = ip_network(text, strict=False)
    if isinstance(network, IPv6Network) and (mapped := network.network_address.ipv4_mapped) is not None:
        return IPv4Network((mapped, network.prefixlen - MAPPED_PREFIX_BITS))
    return network
