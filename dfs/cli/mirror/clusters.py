"""Opens the two clusters or the service of a mirror, as the flags name them."""

import argparse
import os
from collections.abc import Callable
from functools import partial

from attrs import evolve

from dfs.cli import flags
from dfs.cli.admin.user import read_secret_key
from dfs.cli.command import Parser
from dfs.cli.connect import folder_login, meta_addresses, open_client
from dfs.cli.errors import CommandFailed, UsageError
from dfs.cli.sync import Printer, service_flags, transfer_options
from dfs.client import logins
from dfs.client.api import Client
from dfs.client.backup.options import (
    MIRROR_NAME,
    Setup,
    check_location,
    check_logins,
    prefix_of,
)
from dfs.client.folders import under
from dfs.client.sync.options import SCHEME, ServiceKeys
from dfs.codec.text import pasted
from dfs.runtime.interfaces import Runtime
from dfs.runtime.options import META
from dfs.runtime.settings import Settings

AGAIN = "run the same command again to continue"
type OwnLogin = Callable[[], logins.Login] | None
"""Gives the login for the command's own cluster, if the flags do not."""


def _client(
    options: argparse.Namespace, settings: Settings, runtime: Runtime, own: OwnLogin, path: str | None
) -> Client:
    """Open a client for the cluster of the login in the file ``path``, or else for the command's own cluster.  Raises
    CommandFailed, SettingError.
    """
    if not path and own is None:
        addresses = meta_addresses(options, settings, META)
        return open_client(addresses, settings, runtime, folder_login(options, addresses))
    login = logins.read(path) if path else own and own()
    if login is None:
        raise CommandFailed(f"cannot read {path}", "it should hold the login that `dfs user add` printed", 2)
    return open_client(list(login.meta), settings, runtime, login)


def setup_of(
    options: argparse.Namespace, settings: Settings, runtime: Runtime, printer: Printer, own: OwnLogin = None
) -> Setup:
    folder, copy = (partial(_client, options, settings, runtime, own, path) for path in _logins(options))
    _, path = _logins(options)
    transfer = evolve(transfer_options(options, settings), keys=getattr(options, "service_keys", None))
    login_file = os.path.abspath(path) if path else ""
    keep = int(getattr(options, "keep", None) or 0) or None
    return Setup(runtime, folder, copy, printer, transfer, copy_login_file=login_file, keep=keep)


def _name(text: str) -> str:
    if not MIRROR_NAME.fullmatch(text):
        raise argparse.ArgumentTypeError(f"{text!r} cannot name a mirror; use up to 64 letters, digits, _, . and -")
    return text


def parse_folder(text: str) -> str:
    """Check a folder of the form ``dfs:FOLDER`` for argparse, and add its final ``/``."""
    if text.startswith(SCHEME):
        text = SCHEME + under(flags.prefix(text.removeprefix(SCHEME)))
    prefix_of(text)
    return text


def parse_place(text: str) -> str:
    if text.startswith(SCHEME):
        return parse_folder(text)
    if text.startswith(("./", "../")):
        text = os.path.abspath(text) + "/" * text.endswith("/")
    check_location(text)
    return text


def name_flag(parser: Parser) -> None:
    parser.add_argument("name", type=_name, help="the name of the mirror")


def transfer_flags(parser: Parser, source: str) -> None:
    parser.add_argument("--from", dest="source_login", metavar="FILE", help=f"a file with a login for {source}")
    parser.add_argument("--parallel", type=flags.at_least_one, metavar="N", help="how many files to transfer at once")
    parser.set_defaults(replication=None, checksum=False, target_login=None)
    service_flags(parser)


def key_flags(parser: Parser) -> None:
    """Declare the flags that give the keys of an S3 service without a profile."""
    add = parser.add_argument
    add("--access-key", type=pasted, metavar="KEY", help="for s3://; its secret is asked for, or read from stdin")
    add("--region", help="with --access-key: the region of the service, if it needs one")


def reading_flags(parser: Parser) -> None:
    """Declare the flags by which a command that only looks at a copy reaches it."""
    add = parser.add_argument
    add("--from", dest="source_login", metavar="FILE", help="a file with a login for the cluster that has the copy")
    parser.set_defaults(replication=None, checksum=False, target_login=None, parallel=None)
    key_flags(parser)
    service_flags(parser)


def check_reading_flags(options: argparse.Namespace) -> None:
    """Check the flags of :func:`reading_flags`, and read the secret that they ask for.  Raises UsageError."""
    read_service_keys(options)
    check_sides(options, "--from FILE", may_be_one=True)


def read_secret(options: argparse.Namespace) -> str:
    """Read the secret of --access-key, or return "" without that flag.  Raises UsageError."""
    if options.access_key is None:
        return ""
    if not (secret := read_secret_key()):
        raise UsageError("no secret key was read", "type it when asked, or give it on stdin with < FILE")
    return secret


def read_service_keys(options: argparse.Namespace) -> None:
    """Put the keys of :func:`key_flags` into ``options.service_keys``.  Raises UsageError."""
    if options.access_key is None and options.region:
        raise UsageError("--region works only with --access-key", "a profile has its own region")
    if options.access_key is not None:
        if options.profile:
            raise UsageError("--access-key does not go with --profile", "choose one")
        options.service_keys = ServiceKeys(options.access_key, read_secret(options), options.region or "")


def reads_copy(options: argparse.Namespace) -> bool:
    """Whether the command only reads a copy, and does not keep it current."""
    return options.action in ("restore", "times", "test")


def _logins(options: argparse.Namespace) -> tuple[str | None, str | None]:
    """Return the login files that the flags name: for the cluster of the mirrored folder, and for that of the copy."""
    return (None, options.source_login) if reads_copy(options) else (options.source_login, options.target_login)


def check_sides(options: argparse.Namespace, words: str, may_be_one: bool = False) -> None:
    """Raises UsageError unless the logins fit the target.

    :param words: the flags that give a login.
    :param may_be_one: the copy may lie in the command's own cluster.
    """
    folder, copy = _logins(options)
    transfer = evolve(transfer_options(options), keys=getattr(options, "service_keys", None))
    check_logins(options.target, transfer, bool(copy), bool(folder) or may_be_one, words)
