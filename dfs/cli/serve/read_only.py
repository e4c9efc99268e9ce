"""The command's part in `dfs serve --read-only`: the temporary folder, and what the start prints."""

import argparse
import os
import secrets
import shlex
import shutil
import sys
import tempfile
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from dfs.cli.errors import CommandFailed, UsageError
from dfs.cli.output import print_json, printable
from dfs.cli.serve.launcher import LauncherGone
from dfs.client import logins
from dfs.disk.real import RealDisk
from dfs.health import Health
from dfs.health.words import joined
from dfs.runtime.interfaces import Runtime
from dfs.runtime.supervisor import stop_signals
from dfs.serve import network
from dfs.serve.machine import ServeOptions
from dfs.serve.recovery.read_only import ReadOnlyCluster
from dfs.serve.servers import GatewayAddresses
from dfs.serve.system import RealSystem

REFUSED = (
    "join",
    "peers",
    "install",
    "recover",
    "existing",
    "mirror",
    "name",
    "meta",
    "gateway_processes",
    "advertise",
    "site",
)


def check(options: argparse.Namespace) -> None:
    """Raise UsageError for a flag that does not go with --read-only."""
    for name in filter(partial(getattr, options), REFUSED):
        raise UsageError(f"--read-only does not go with --{name.replace('_', '-')}", "leave out one of them")


def prepare(options: argparse.Namespace) -> None:
    """Choose the temporary folder for the copy of the metadata.  Call it before the servers' processes are forked,
    which keep their state there.
    """
    parent = os.path.realpath(os.environ.get("TMPDIR") or tempfile.gettempdir())
    for path in filter(None, (*options.names, options.metadata)):
        if f"{parent}/".startswith(os.path.join(os.path.realpath(path), "")):
            raise CommandFailed(f"the temporary folder {parent} lies in {path}", "set TMPDIR to another one", 2)
    options.scratch = os.environ["DFS_STATE"] = os.path.join(parent, f"dfs-read-only-{secrets.token_hex(4)}")
    options.gateway_processes = "1"


async def serve(
    options: argparse.Namespace,
    given: ServeOptions,
    gateway_addresses: GatewayAddresses,
    runtime: Runtime,
    log: Callable[[str], None],
) -> int:
    """Serve the disks read-only from a temporary copy of the metadata, until a signal comes.  Raises CommandFailed,
    LauncherGone.
    """
    signals = stop_signals()
    folder = options.scratch
    cluster = ReadOnlyCluster(given, RealSystem(), options.launcher, runtime, signals, log)
    await cluster.find_disks()
    try:
        os.mkdir(folder, 0o700)
    except OSError as error:
        raise CommandFailed(f"cannot make {folder}: {error.strerror}", "set TMPDIR to a folder of yours") from error
    try:
        await cluster.start_member(RealDisk(), folder, options.key_file)
        host = given.address or network.own_address()
        login = os.path.join(folder, logins.ADMIN_FILE)
        logins.write(cluster.login, login)
        urls = gateway_addresses.urls(host)
        await cluster.serve(gateway_addresses, host, partial(_announce, urls, login, cluster.source, options.json))
    finally:
        with suppress(LauncherGone):
            await cluster.stop()
        shutil.rmtree(folder, ignore_errors=True)
    return 0


def _announce(urls: list[str], login: str, source: str, is_json: bool, health: Health) -> None:
    """Print how to reach the read-only cluster.  Only DFS_LOGIN leads to it, because a saved login still names the real
    cluster.
    """
    state = joined(health.verdict.headline, health.verdict.detail)
    if is_json:
        print_json({"urls": urls, "login": login, "metadata": source, "state": state})
    else:
        print(f"S3       {'  and  '.join(urls)}")
        print(f"command  export DFS_LOGIN={shlex.quote(login)}")
        print('keys     eval "$(dfs login --s3)"  (after that line)')
        print(f"console  {urls[0]}/_console/  (`dfs console` signs you in, after that line)")
        print(printable(f"metadata from {source}"))
        print(printable(state))
    sys.stdout.flush()
