"""`dfs init`: make the key of a new cluster, and say what to start on which machine."""

import argparse
import os
import shlex
import sys
from collections.abc import Callable

from attrs import evolve

from dfs.cli import flags
from dfs.cli.admin.install import META_PORT, address, check_hosts, member_count, write_folders
from dfs.cli.command import Command, Parser
from dfs.cli.connect import given_settings, save_admin, settings_of
from dfs.cli.errors import CommandFailed, UsageError
from dfs.cli.output import print_json
from dfs.disk.errors import DiskError, Exists, NotFound
from dfs.disk.real import RealDisk
from dfs.protocol.security.keys import new_cluster_key, write_key_file
from dfs.protocol.security.logins import admin_login
from dfs.protocol.values import cluster_id_of
from dfs.runtime.interfaces import Runtime

STEPS = """Copy the key file to every server, mode 0600. You are logged in as admin here. Then start, for example:
  twistd --pidfile meta.pid --logfile meta.log dfs-meta --key-file {key} --data meta \\
      --node-id meta-1 --advertise HOST:7001 --peers meta-1=HOST:7001,meta-2=HOST2:7001,meta-3=HOST3:7001
  twistd --pidfile chunk.pid --logfile chunk.log dfs-chunk --key-file {key} --data chunk \\
      --node-id chunk-1 --advertise HOST:7002 --meta HOST:7001,HOST2:7001,HOST3:7001
  dfs --meta HOST:7001,HOST2:7001,HOST3:7001 status
`dfs init --hosts HOST,HOST2,HOST3` writes systemd units for all of them."""

INSTALL = """{folder} has a folder for each machine. Copy and start them; each machine needs {program} too:
{copies}
Then look at the cluster, from here, where you are logged in as admin (`dfs user add` lets others in):
  export DFS_META={meta}
  dfs status
Each machine serves S3 and the web console by HTTPS on port 9443; `dfs console` opens it.
Keep a copy of {key} offline, then delete {folder}: who has the key has the cluster."""

COPY = "  scp -r {place} root@{address}: && ssh root@{host} sh {host}/install.sh"
"""To a folder with the machine's name: the one that is copied may lie in root's home there."""

FEW_COPIES = {
    1: "One machine keeps one copy of each file.",
    2: "Two machines keep two copies of each file, and uploads need both machines.",
}


def make_key(path: str, meta: tuple[str, ...] = ()) -> bytes:
    """Write a new cluster key, save admin's login, and return the cluster's id.

    Blocks.  Raises CommandFailed; a key that is there is never replaced.
    """
    key = new_cluster_key(os.urandom)
    try:
        write_key_file(RealDisk(), path, key)
    except Exists as error:
        raise CommandFailed(
            f"{path} exists already", "a key is never replaced: its cluster could not be opened without it", 4
        ) from error
    except NotFound as error:
        raise CommandFailed(f"cannot write {error}", "make the folder first") from error
    except DiskError as error:
        raise CommandFailed(f"cannot write {error}", "choose another --key-file") from error
    save_admin(evolve(admin_login(key), meta=meta))
    return cluster_id_of(key)


async def init(options: argparse.Namespace, runtime: Runtime, say: Callable[[str], None]) -> int:
    """`dfs init`: write a new cluster key, and with --hosts the systemd units of each machine."""
    if options.hosts is not None:
        code: int = await runtime.threads.run(prepare, options, say)
        return code
    path = os.path.abspath(options.key_file)
    cluster_id = (await runtime.threads.run(make_key, path)).hex()
    if options.json:
        print_json({"key_file": path, "cluster_id": cluster_id})
        return 0
    say(f"wrote the key of cluster {cluster_id} to {path}; keep it secret: who has it can run servers of the cluster")
    say(STEPS.format(key=shlex.quote(path)))
    return 0


def prepare(options: argparse.Namespace, say: Callable[[str], None]) -> int:
    """`dfs init --hosts`: write the key, and a folder with the units and an install script for each machine.
    Blocks."""
    hosts = check_hosts(options.hosts)
    settings = given_settings(settings_of(options))
    meta = tuple(address(host, META_PORT) for host in hosts[: member_count(len(hosts))])
    folder = options.out or "dfs-setup"
    path = os.path.abspath(options.key_file or os.path.join(folder, "cluster.key"))
    try:
        os.makedirs(folder, mode=0o700)
        cluster_id = make_key(path, meta).hex()
        write_folders(folder, hosts, path, settings)
    except FileExistsError as error:
        raise CommandFailed(f"{folder} exists already", "name another folder with --out", 4) from error
    except OSError as error:
        place = error.filename or folder
        raise CommandFailed(f"cannot write {place}: {error.strerror}", "choose another --out") from error
    if options.json:
        print_json({"key_file": path, "cluster_id": cluster_id, "folder": os.path.abspath(folder), "hosts": hosts})
        return 0
    copies = "\n".join(
        COPY.format(
            place=shlex.quote(os.path.join(folder, host)),
            host=shlex.quote(host),
            address=shlex.quote(f"[{host}]" if ":" in host else host),
        )
        for host in hosts
    )
    addresses = shlex.quote(",".join(meta))
    say(INSTALL.format(folder=folder, program=sys.prefix, copies=copies, meta=addresses, key=path))
    if settings:
        say(f"The units have these settings: {', '.join(settings)}.")
    if len(hosts) < 3 and "DFS_REPLICATION" not in settings:
        say(f"{FEW_COPIES[len(hosts)]} The gateways are set so; commands need DFS_REPLICATION={len(hosts)}.")
    return 0


def _init_flags(parser: Parser) -> None:
    parser.add_argument(
        "--key-file", metavar="PATH", type=flags.local_path, help="where to write the key, readable by its owner only"
    )
    parser.add_argument(
        "--hosts", metavar="HOST,...", help="the machines of the cluster: write systemd units and a script for each"
    )
    parser.add_argument(
        "--out", metavar="FOLDER", type=flags.local_path, help="with --hosts, where to write them; default: dfs-setup"
    )


def _check(options: argparse.Namespace) -> None:
    if options.key_file is None and options.hosts is None:
        raise UsageError("say where to write the key, or name the machines", "")


INIT = Command(init, _init_flags, check=_check)
