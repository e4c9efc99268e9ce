"""`dfs console`: open the web console, signed in as who runs the command."""

from __future__ import annotations

import argparse
import os
import re
import subprocess
import sys

from dfs.cli.command import Command, Parser
from dfs.cli.commands.endpoint import best_url
from dfs.cli.connect import cluster_folder, read_cluster_file
from dfs.cli.errors import CommandFailed
from dfs.cli.output import print_json, printable
from dfs.client import logins
from dfs.client.api import Client
from dfs.client.errors import Unavailable
from dfs.gateway.console.tokens import LIFETIMES, SCOPE, Token, day_of
from dfs.runtime import local_cluster
from dfs.runtime.interfaces import Runtime


async def _find_gateway(client: Client, addresses: list[str], options: argparse.Namespace) -> str:
    """Return the URL of the local cluster's gateway if that cluster is meant, or else of a gateway that reports to the
    leader.
    """
    folder = cluster_folder(options)
    document = read_cluster_file(folder) or {}
    if (url := local_cluster.gateway_url(document)) and addresses[0] in local_cluster.meta_addresses(folder, document):
        if local_cluster.is_free(int(url.rpartition(":")[2])):
            raise CommandFailed(f"the gateway in {folder} is stopped", "start it with `dfs cluster up`", 5)
        return url
    try:
        url = best_url(await client.monitor.status())
    except Unavailable as error:
        raise Unavailable(
            error.message, "give a gateway's address with --url; its console works without the metadata servers"
        ) from None
    if not url:
        hint = "see the log of `dfs serve`, or give --url; servers that were started by hand need `twistd dfs-s3`"
        raise CommandFailed("no gateway reports to this cluster", hint, 5)
    return url


async def console(client: Client, addresses: list[str], runtime: Runtime, options: argparse.Namespace) -> int:
    """`dfs console`: print and open a link that signs the user in.  The link holds a ticket for one visit, never the
    secret.
    """
    gateway = options.url or await _find_gateway(client, addresses, options)
    if not re.fullmatch(r"https?://[^\s?#]+", gateway):
        raise CommandFailed(f"{gateway!r} is not the address of a gateway", "write it as in https://nas:9443", 2)
    login = client.login or logins.saved_for(addresses)
    if login is None:
        await client.monitor.status()  # finds the login by the cluster's id
    login = login or client.login
    now = runtime.wall_time()
    if login is None:
        raise CommandFailed(
            "the console needs a login", "run `dfs login`, or `dfs login --key-file PATH` to log in as admin", 7
        )
    key = login.session_token or login.access_key_id
    ticket = Token(key, day_of(now), int(now) + LIFETIMES["ticket"], int.from_bytes(runtime.entropy(8)))
    ticket = ticket.signed(login.signing_key(ticket.day, *SCOPE), "ticket")
    url = f"{gateway.rstrip('/').removesuffix('/_console')}/_console/#login={ticket}"
    if options.json:
        print_json({"url": url, "user": login.user})
        return 0
    print(printable(url))
    print(
        f"The link signs you in as {login.user}. It works once, for {LIFETIMES['ticket'] // 60} minutes.",
        file=sys.stderr,
    )
    if not options.no_browser and any(map(os.environ.get, ("BROWSER", "DISPLAY", "WAYLAND_DISPLAY"))):
        quiet = subprocess.DEVNULL  # in a process of its own, for some browsers do not return
        opener = [sys.executable, "-Im", "webbrowser", url]
        subprocess.Popen(opener, stdin=quiet, stdout=quiet, stderr=quiet, start_new_session=True)
    return 0


def _console_flags(parser: Parser) -> None:
    parser.add_argument("--url", help="a gateway's address, such as https://nas:9443 (default: ask the cluster)")
    parser.add_argument("--no-browser", action="store_true", help="only print the address")


CONSOLE = Command(console, _console_flags, needs_cluster=False)
