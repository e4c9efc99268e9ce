"""`dfs console`: open the web console, signed in as who runs the command.

The link holds a ticket, and the browser gets a session for it.  So the link for another computer is one of HTTPS.
Where the gateway offers none to other computers, the command shows how to make a tunnel with SSH.
"""

import argparse
import hashlib
import os
import re
import socket
import ssl
import subprocess
import sys
from shlex import quote
from typing import Any
from urllib.parse import urlsplit

from attrs import frozen

from dfs.cli.admin.endpoint import best_url, is_here
from dfs.cli.command import Command, Parser
from dfs.cli.connect import cluster_folder, read_cluster_file
from dfs.cli.errors import CommandFailed
from dfs.cli.output import print_json, printable
from dfs.client import logins
from dfs.client.api import Client
from dfs.client.errors import Unavailable
from dfs.client.oidc.discovery import is_loopback
from dfs.gateway.console.tokens import LIFETIMES, SCOPE, Token, day_of
from dfs.protocol.security.logins import Login
from dfs.runtime import container, local_cluster
from dfs.runtime.interfaces import Runtime

CONNECT_TIMEOUT = 5.0


@frozen
class Gateway:
    """The URLs of a gateway.

    :ivar url: for a browser on this machine.
    :ivar remote_url: for a browser on another one, by HTTPS; "" if there is none.
    """

    url: str
    remote_url: str = ""


def remote_url(status: dict[str, Any]) -> str:
    """Choose a URL at which other computers reach a gateway by HTTPS, if possible the gateway of this machine.  "" if
    there is none.
    """
    alive = [each for each in status["gateways"] if each["state"] == "alive"]
    reachable = [each for each in alive if each["url"].startswith("https:") and not is_loopback(each["url"])]
    here = [each for each in reachable if is_here(each)]
    return str((here or reachable)[0]["url"]) if reachable else ""


async def _find_gateway(client: Client, addresses: list[str], options: argparse.Namespace) -> Gateway:
    """Return the local cluster's gateway if that cluster is meant, or else a gateway that reports to the leader."""
    folder = cluster_folder(options)
    document = read_cluster_file(folder) or {}
    if (url := local_cluster.gateway_url(document)) and addresses[0] in local_cluster.meta_addresses(folder, document):
        if local_cluster.is_free(int(url.rpartition(":")[2])):
            raise CommandFailed(f"the gateway in {folder} is stopped", "start it with `dfs cluster up`", 5)
        return Gateway(url)
    try:
        status = await client.monitor.status()
    except Unavailable as error:
        hint = "give a gateway's address, as in --url https://nas:9443; its console works without the metadata servers"
        raise Unavailable(error.message, hint) from None
    if not (url := best_url(status)):
        hint = "see the log of `dfs serve`, or give --url; servers that were started by hand need `twistd dfs-s3`"
        raise CommandFailed("no gateway reports to this cluster", hint, 5)
    has_inner_address = container.platform() == container.POD or container.has_private_network()
    return Gateway(url, "" if has_inner_address else remote_url(status))


async def _find_login(client: Client, addresses: list[str]) -> Login:
    login = client.login or logins.saved_for(addresses)
    if login is None:
        await client.monitor.status()  # finds the login by the cluster's id
        login = client.login
    if login is None:
        raise CommandFailed(
            "the console needs a login", "run `dfs login`, or `dfs login --key-file PATH` to log in as admin", 7
        )
    return login


def _ticket(login: Login, runtime: Runtime) -> Token:
    now = runtime.wall_time()
    key = login.session_token or login.access_key_id
    ticket = Token(key, day_of(now), int(now) + LIFETIMES["ticket"], int.from_bytes(runtime.entropy(8)))
    return ticket.signed(login.signing_key(ticket.day, *SCOPE), "ticket")


def _link(url: str, ticket: Token) -> str:
    return f"{url.rstrip('/').removesuffix('/_console')}/_console/#login={ticket}"


def _fingerprint(url: str, authority: bytes) -> str:
    """Return the SHA-256 of the certificate at a URL.  Blocks.  Raises SSLCertVerificationError unless the authority
    has signed it, and OSError.
    """
    context = ssl.create_default_context(cadata=authority.decode())
    context.check_hostname = False  # the authority signs only the certificates of this cluster's gateways
    parts = urlsplit(url)
    with (
        socket.create_connection((parts.hostname, parts.port or 443), CONNECT_TIMEOUT) as connection,
        context.wrap_socket(connection, server_hostname=parts.hostname) as secured,
    ):
        return hashlib.sha256(secured.getpeercert(binary_form=True) or b"").hexdigest()


async def _certificate_notes(client: Client, runtime: Runtime, url: str) -> list[str]:
    """Explain the warning that a browser will show, and give the fingerprint that makes it safe to go on."""
    try:
        fingerprint = await runtime.threads.run(_fingerprint, url, await client.monitor.authority())
    except ssl.SSLCertVerificationError:
        return ["The certificate is not the cluster's own. If it is for another name, give that address with --url."]
    except OSError as error:
        return [f"This machine cannot check the certificate at {url}: {error.strerror or error}."]
    return [
        "The browser will warn that it does not know the certificate, because the cluster has signed it itself.",
        'Choose "Advanced" and go on, if the browser shows this SHA-256 fingerprint for the certificate:',
        f"  {fingerprint}",
    ]


def tunnel_notes(url: str, ticket: Token) -> list[str]:
    """Say how another computer reaches a gateway that serves it no HTTPS."""
    parts = urlsplit(url)
    target = parts.netloc if parts.port else f"{parts.netloc}:80"
    port = parts.port if parts.port and parts.port >= 1024 else 9000  # only root may listen at a lower one
    server = "SERVER" if container.platform() else socket.gethostname()
    tunnelled = _link(f"http://127.0.0.1:{port}", ticket)
    return [
        "To use the console from another computer, run this there, and leave it running:",
        f"  ssh -N -L {quote(f'{port}:{target}')} {quote(server)}",
        "Then open the link there." if tunnelled == _link(url, ticket) else f"Then open there: {tunnelled}",
    ]


async def console(client: Client, addresses: list[str], runtime: Runtime, options: argparse.Namespace) -> int:
    """`dfs console`: print and open a link that signs the user in.  The link holds a ticket for one visit, never the
    secret.
    """
    gateway = Gateway(options.url) if options.url else await _find_gateway(client, addresses, options)
    if not re.fullmatch(r"https?://[^\s?#]+", gateway.url):
        raise CommandFailed(f"{gateway.url!r} is not the address of a gateway", "write it as in https://nas:9443", 2)
    login = await _find_login(client, addresses)
    ticket = _ticket(login, runtime)
    if options.json:
        remote_link = _link(gateway.remote_url, ticket) if gateway.remote_url else None
        print_json({"url": _link(gateway.url, ticket), "remote_url": remote_link, "user": login.user})
        return 0

    opens_browser = not options.no_browser and any(map(os.environ.get, ("BROWSER", "DISPLAY", "WAYLAND_DISPLAY")))
    stays_here = opens_browser and is_loopback(gateway.url)
    url = gateway.url if stays_here else gateway.remote_url or gateway.url
    print(printable(_link(url, ticket)), flush=True)

    notes = [f"The link signs you in as {login.user}. It works once, for {LIFETIMES['ticket'] // 60} minutes."]
    is_plain = url.startswith("http:")
    if is_plain and not is_loopback(url):
        notes.append("This address is not encrypted, so others on the network could take over the session.")
    if url == gateway.remote_url:
        notes += await _certificate_notes(client, runtime, url)
        if is_loopback(gateway.url):
            notes.append(f"A browser on this machine can open this instead: {_link(gateway.url, ticket)}")
    elif is_plain and not (opens_browser or options.url) and container.platform() != container.POD:
        notes += tunnel_notes(url, ticket)
    print("\n".join(map(printable, notes)), file=sys.stderr)

    if opens_browser:
        quiet = subprocess.DEVNULL  # in a process of its own, for some browsers do not return
        opener = [sys.executable, "-Im", "webbrowser", _link(url, ticket)]
        subprocess.Popen(opener, stdin=quiet, stdout=quiet, stderr=quiet, start_new_session=True)
    return 0


def _console_flags(parser: Parser) -> None:
    parser.add_argument("--url", help="a gateway's address, such as https://nas:9443 (default: ask the cluster)")
    parser.add_argument("--no-browser", action="store_true", help="only print the address")


CONSOLE = Command(console, _console_flags, needs_cluster=False)
