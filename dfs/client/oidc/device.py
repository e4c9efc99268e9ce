"""Signing in by the device flow (RFC 8628).  A gateway talks to the provider, since only it has the client's secret."""

import json
from collections.abc import Callable
from typing import Any

from dfs.client.errors import BadName, BadRequest, PermissionDenied, Unavailable
from dfs.client.oidc.discovery import is_address
from dfs.client.oidc.fetch import fetch
from dfs.protocol.security.logins import Login
from dfs.runtime.concurrency import pause
from dfs.runtime.interfaces import Runtime

GATEWAY_TIMEOUT = 40.0  # the gateway may call the provider three times
SLOW_DOWN_SECONDS = 5  # seconds that the interval grows by when the provider asks for it


async def sign_in(runtime: Runtime, gateway: str, provider: str, show: Callable[[str, str], None]) -> Login:
    """
    Sign in through a gateway with the OAuth device flow.  Raises DFSError.

    :param provider: its name; "" for the only one.
    :param show: gets the address that the person is to open, and the code to confirm there.
    """
    if not is_address(gateway) or "?" in gateway:
        raise BadName(f"{gateway!r} is not the address of a gateway", "write it as in https://nas:9443")
    api = gateway.rstrip("/").removesuffix("/_console") + "/_console/api/"
    begun = await runtime.threads.run(_call, f"{api}sso-device", {"provider": provider}, "device_code")
    show(begun["url"], begun["user_code"])
    interval = begun["interval"]
    end = runtime.reactor.seconds() + begun["expires_in"]
    while runtime.reactor.seconds() < end:
        await pause(runtime.reactor, interval)
        answer = await runtime.threads.run(_call, f"{api}sso-poll", begun, "login")
        if answer["login"]:
            return Login.parse(answer["login"])
        interval += SLOW_DOWN_SECONDS * answer["slow_down"]
    raise PermissionDenied("the code was not confirmed in time", "run the command again")


def _call(url: str, arguments: dict[str, Any], expected: str) -> dict[str, Any]:
    try:
        answer = fetch(url, json.dumps(arguments).encode(), {"X-Dfs-Token": "command"}, timeout=GATEWAY_TIMEOUT)
    except Unavailable as error:
        raise Unavailable(error.message, "check the address; SSL_CERT_FILE names an authority to trust") from None
    if answer.status == 200 and expected in answer.fields:
        return answer.fields
    message = answer.body[:500].decode(errors="replace").strip().removesuffix(".")
    kind = {400: BadRequest, 403: PermissionDenied, 503: Unavailable}.get(answer.status)
    if kind is None or not message.isprintable():
        raise BadRequest(f"{url} answered {answer.status}", "name a gateway of a release that has single sign-on")
    raise kind(message[:1].lower() + message[1:])
