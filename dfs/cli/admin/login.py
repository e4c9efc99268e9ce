"""`dfs login` and `dfs logout`.  A login is never an argument: other users of the machine can read those."""

import argparse
import ctypes
import getpass
import os
import select
import socket
import stat
import sys
from contextlib import suppress

from attrs import evolve

from dfs.cli.admin.endpoint import Endpoint, find_endpoint
from dfs.cli.admin.user import describe, rights, s3_exports, secrets
from dfs.cli.command import Command, Parser
from dfs.cli.connect import cluster_folder, folder_login, key_login, meta_addresses, open_client, read_cluster_file
from dfs.cli.errors import CommandFailed, UsageError
from dfs.cli.output import print_json, printable, show_time
from dfs.client import logins
from dfs.client.logins import Login
from dfs.codec.text import NotText, text_of, without_notes
from dfs.protocol.rights.statements import as_permits
from dfs.runtime.interfaces import Runtime
from dfs.runtime.local_cluster import gateway_url
from dfs.runtime.options import META
from dfs.runtime.settings import Settings
lazy from dfs.client.oidc import device, discovery

PEEK_LENGTH = 4096
STDIN_TIMEOUT = 5.0
"""Seconds that --s3 and --show wait for a login on a silent pipe.  Under ssh or docker it stays silent for ever."""


def new_login(options: argparse.Namespace) -> Login | None:
    """Read a new login from the key file, the terminal or stdin.  Returns None if the saved login is to be shown
    instead.  Blocks.
    """
    if options.key_file:
        return key_login(options.key_file)
    if (options.show or options.s3) and not _is_login_on_stdin():
        return None
    try:
        if sys.stdin.isatty():
            return Login.parse(getpass.getpass("paste the login (it is not shown): "))
        return Login.parse(text_of(sys.stdin.buffer.read(logins.MAX_LENGTH), has_notes=True))
    except NotText as error:
        raise UsageError(f"cannot read the login on stdin: {error}", "") from None
    except ValueError, EOFError:
        hint = "give the whole line that `dfs user add` printed; it begins with login1:"
        raise UsageError("this is not a valid login", hint) from None


def _is_login_on_stdin() -> bool:
    try:
        first_line = without_notes(text_of(peek_stdin(), has_notes=True)).partition("\n")[0]
    except NotText as error:
        raise UsageError(f"cannot read the login on stdin: {error}", "") from None
    return "login1:" in first_line


def peek_stdin() -> bytes:
    """The first bytes of stdin.  They are not consumed, because they may be the rest of a script that calls us."""
    stdin = sys.stdin.fileno()
    mode = os.fstat(stdin).st_mode
    with suppress(OSError):  # stdin is not open for reading
        if stat.S_ISREG(mode):
            return os.pread(stdin, PEEK_LENGTH, os.lseek(stdin, 0, os.SEEK_CUR))
        if stat.S_ISSOCK(mode) and select.select([stdin], [], [], STDIN_TIMEOUT)[0]:
            with socket.socket(fileno=os.dup(stdin)) as stream:
                return stream.recv(PEEK_LENGTH, socket.MSG_PEEK)
        if stat.S_ISFIFO(mode) and select.select([stdin], [], [], STDIN_TIMEOUT)[0]:
            reading, writing = os.pipe()
            ctypes.CDLL(None).tee(stdin, writing, ctypes.c_size_t(PEEK_LENGTH), 0)  # see tee(2)
            os.close(writing)
            with open(reading, "rb") as copy:
                return copy.read()
    return b""


BY_PATTERNS = "what patterns and conditions decide (`dfs user why` tells)"


async def login(options: argparse.Namespace, settings: Settings, runtime: Runtime) -> int:
    """`dfs login`: check a login with the cluster, and save or show it.  A new login is saved only once the cluster has
    accepted it.  One on stdin with --show or --s3 is not saved.
    """
    new: Login | None = options.login
    if options.sso is not None:
        new = await _sign_in(options, runtime)
        if options.s3:  # only the gateway is asked, since the other servers may be out of reach
            _print_s3(options, new, Endpoint(options.sso.rstrip("/").removesuffix("/_console")))
            return 0

    addresses = meta_addresses(options, settings, META, new)
    async with open_client(addresses, settings, runtime, new or folder_login(options, addresses)) as client:
        access = await client.users.whoami()
        endpoint = await find_endpoint(client, runtime, _local_url(options, addresses)) if options.s3 else Endpoint()
    if client.login is None:
        raise CommandFailed("you are not logged in, and the cluster is open", "run `dfs login`", 7)

    only_shows = options.show or options.s3
    if new is not None and (options.key_file or not only_shows):
        logins.make_default(evolve(new, meta=tuple(addresses)))
        if os.environ.get("DFS_LOGIN"):
            print("dfs: DFS_LOGIN is set and overrides the saved login", file=sys.stderr)

    if options.s3:
        _print_s3(options, client.login, endpoint)
    elif options.json:
        print_json(describe(access.user))
    else:
        where = ",".join(addresses) + _until(client.login)
        statements = [each for layer in access.layers for each in layer.statements]
        more = "" if as_permits(each for each in statements if not each.is_rule)[2] else f", and {BY_PATTERNS}"
        print(f"logged in as {access.user.name} at {where}; rights: {rights(access.user)}{more}")
    return 0


async def _sign_in(options: argparse.Namespace, runtime: Runtime) -> Login:
    def show(address: str, code: str) -> None:
        if options.sso.startswith("http:") and not discovery.is_loopback(options.sso):
            print("dfs: the login will travel unencrypted; prefer the gateway's https address", file=sys.stderr)
        print(f"Open {printable(address)} and confirm the code {printable(code)}", file=sys.stderr, flush=True)

    return await device.sign_in(runtime, options.sso, options.provider, show)


def _until(login: Login) -> str:
    return f" until {show_time(login.expires_ms)}" if login.expires_ms else ""


def _print_s3(options: argparse.Namespace, login: Login, endpoint: Endpoint) -> None:
    if options.json:
        print_json({**secrets(login), "endpoint": endpoint.url or None, "authority": endpoint.authority or None})
        return
    print(f"These are the S3 keys of the user {login.user}{_until(login)}.", file=sys.stderr, flush=True)
    if endpoint.authority:
        print(f"For HTTPS, trust the cluster's authority: {endpoint.authority}", file=sys.stderr, flush=True)
    print("\n".join([s3_exports(login), *endpoint.exports()]))


def _local_url(options: argparse.Namespace, addresses: list[str]) -> str:
    """Return the URL of the local cluster's gateway if these addresses are that cluster's, or else ""."""
    document = read_cluster_file(cluster_folder(options)) or {}
    return gateway_url(document) if any(node.get("address") in addresses for node in document.get("node", ())) else ""


async def logout(options: argparse.Namespace, settings: Settings, runtime: Runtime) -> int:
    """`dfs logout`: forget the saved login.  It needs no cluster, and the key stays valid."""
    users = logins.forget(meta_addresses(options, settings, META))
    if options.json:
        print_json({"users": users})
    else:
        print(f"forgot the login of {', '.join(users)}" if users else "no login is saved for these addresses")
    return 0


def _login_flags(parser: Parser) -> None:
    way = parser.add_mutually_exclusive_group()
    way.add_argument("--key-file", metavar="PATH", help="log in as admin with the cluster key")
    way.add_argument("--sso", metavar="URL", help="sign in with your provider, through the gateway at this address")
    parser.add_argument("--provider", default="", metavar="NAME", help="with --sso, if the cluster has several")
    parser.add_argument(
        "--show", action="store_true", help="show the user and rights of your login, or of one on stdin"
    )
    parser.add_argument(
        "--s3", action="store_true", help="print the S3 endpoint, and the keys of your login or of one on stdin"
    )


def _read_login(options: argparse.Namespace) -> None:
    if options.provider and options.sso is None:
        raise UsageError("--provider needs --sso", "as in `dfs login --sso https://nas:9443 --provider NAME`")
    options.login = new_login(options) if options.sso is None else None


LOGIN = Command(login, _login_flags, before=_read_login)
LOGOUT = Command(logout, needs_cluster=False)
