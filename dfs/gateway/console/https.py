"""Tells the sign-in page where a browser that came by plain HTTP finds HTTPS, or why there is none for it.  Pure."""

from ipaddress import ip_address

from dfs.gateway.console.call import Document
from dfs.gateway.origin import Origin, Route
from dfs.runtime.address import Address

PROXIED = "The proxy in front of dfs serves this page without HTTPS. Use the proxy's HTTPS address."
OFF = "This gateway serves no HTTPS to other computers. An admin turns that on with `--https 9443`."
PUBLISH = "If that address does not answer, publish the port {port} of the container."


def way_to_https(listening: Address | None, external_url: str, origin: Origin, is_container: bool) -> Document:
    """Describe the encrypted way to the console.

    The answer has a whole ``url``, or a ``port`` and a ``host``, or neither.  An empty host is the one that the browser
    has used.  ``note`` is a sentence for the user, or "".

    :param listening: where this gateway serves HTTPS.
    """
    if external_url.startswith("https:"):
        return {"url": f"{external_url.rstrip('/')}/_console/", "note": ""}
    if origin.route is not Route.DIRECT:
        return {"note": PROXIED}
    if listening is None or ip_address(listening.host).is_loopback:
        return {"note": OFF}
    is_everywhere = ip_address(listening.host).is_unspecified
    host = "" if is_everywhere or is_container else str(listening).rpartition(":")[0]
    return {"host": host, "port": listening.port, "note": PUBLISH.format(port=listening.port) if is_container else ""}
