"""`dfs disk-key`: make and change the key file with which chunk servers encrypt their disks."""

import argparse
import os
from collections.abc import Callable, Sequence
from functools import partial

from attrs import evolve

from dfs.cli.command import Action, Command, Parser
from dfs.cli.errors import CommandFailed
from dfs.cli.output import print_json
from dfs.client.api import Client
from dfs.disk.errors import DiskError, Exists
from dfs.disk.keys import KEY, MAX_KEYS, WARNING, DiskKeys, WrongKey, key_id
from dfs.disk.real import RealDisk, translated
from dfs.protocol.messages import ChunkServerInfo
from dfs.protocol.security.keys import replace_file, write_key_file
from dfs.protocol.values import NodeState
from dfs.runtime.concurrency import pause
from dfs.runtime.interfaces import Runtime
from dfs.runtime.owners import copy_access

REPORT_TIMEOUT = 15.0  # seconds


async def create(options: argparse.Namespace, runtime: Runtime, say: Callable[[str], None]) -> int:
    """Write a new key file; an existing file is never replaced."""
    keys = DiskKeys(os.path.abspath(options.file), (runtime.entropy(KEY),))
    try:
        await runtime.threads.run(write_key_file, RealDisk(), keys.path, keys.keys[0])
    except Exists:
        raise CommandFailed(f"{keys.path} exists already", "`dfs disk-key rotate` changes its key") from None
    except DiskError as error:
        raise CommandFailed(str(error), "choose a file that you may write") from error
    use = f"Start chunk servers or `dfs serve` on new disks with --disk-key-file {keys.path}."
    return _done(options, keys, say, f"{use}\n{WARNING.format(path=keys.path)}")


async def rotate(options: argparse.Namespace, runtime: Runtime, say: Callable[[str], None]) -> int:
    """`dfs disk-key rotate`: add a new key to the key file, in front of the former ones."""
    keys = await runtime.threads.run(_read, options.file)
    if len(keys.keys) == MAX_KEYS:
        raise CommandFailed(f"{keys.path} has {MAX_KEYS} keys already", "run `dfs disk-key retire` first")
    keys = evolve(keys, keys=(runtime.entropy(KEY), *keys.keys))
    await runtime.threads.run(_replace, keys)
    steps = "Renew your copy of this file, restart the servers that use it, and then run `dfs disk-key retire`."
    return _done(options, keys, say, f"The new key is {keys.current.hex()}. {steps}")


async def retire(client: Client, options: argparse.Namespace, runtime: Runtime, say: Callable[[str], None]) -> int:
    """Remove the former keys from the file, once no chunk server needs them."""
    keys = await runtime.threads.run(_read, options.file)
    if len(keys.keys) > 1:
        check_unused(keys, await _reported(client, runtime))
        keys = evolve(keys, keys=keys.keys[:1])
        await runtime.threads.run(_replace, keys)
    return _done(options, keys, say, f"{keys.path} has only the key {keys.current.hex()} now.")


async def _reported(client: Client, runtime: Runtime) -> Sequence[ChunkServerInfo]:
    """Return the chunk servers, after waiting for them to report their disks, which takes some seconds after a
    restart."""
    end = runtime.reactor.seconds() + REPORT_TIMEOUT
    while True:
        servers = (await client.status()).chunk_servers
        if runtime.reactor.seconds() > end or all(each.disk or each.state is NodeState.DEAD for each in servers):
            return servers
        await pause(runtime.reactor, 0.2)


def check_unused(keys: DiskKeys, servers: Sequence[ChunkServerInfo]) -> None:
    """Check that no chunk server still needs a former disk key.  Raises CommandFailed if one does, or if that is not
    known.
    """
    former = {key_id(key) for key in keys.keys[1:]}
    if behind := [each.name for each in servers if each.disk is not None and each.disk.key in former]:
        raise CommandFailed(f"a former key is still in use on {', '.join(behind)}", f"restart them with {keys.path}")
    if unknown := [each.name for each in servers if each.disk is None]:
        raise CommandFailed(
            f"it is not known which key {', '.join(unknown)} use",
            "start them, or remove them with `dfs retire` or `dfs node remove`",
        )
    if not any(each.disk is not None and each.disk.key == keys.current for each in servers):
        raise CommandFailed(f"no server of this cluster uses {keys.path}", "check the file's name, and --meta")


def _read(path: str) -> DiskKeys:
    try:
        return DiskKeys.read(RealDisk(), os.path.realpath(path))
    except WrongKey as error:
        raise CommandFailed(str(error), "") from error


def _replace(keys: DiskKeys) -> None:
    try:
        with translated(keys.path):
            replace_file(RealDisk(), keys.path, keys.text(), partial(copy_access, keys.path))
    except DiskError as error:
        raise CommandFailed(str(error), "run this as the owner of the file and its folder") from error


def _done(options: argparse.Namespace, keys: DiskKeys, say: Callable[[str], None], text: str) -> int:
    if options.json:
        print_json({"file": keys.path, "keys": [key_id(key).hex() for key in keys.keys]})
    else:
        say(text)
    return 0


def _flags(parser: Parser) -> None:
    parser.add_argument("file", help="the disk key file; keep it on another disk than the data")


DISK_KEY = (
    Action("create", "Write a new disk key file.", Command(create, _flags)),
    Action("rotate", "Add a new key, which the servers use from their next start.", Command(rotate, _flags)),
    Action("retire", "Remove the former keys once no server needs them.", Command(retire, _flags)),
)
