"""`dfs retire`: decommission disks or whole machines of `dfs serve`.  Their data moves away, and the cluster forgets
them.

The command drains and removes the chunk servers. The reconcilers see that and move the metadata members away. Last,
`dfs serve` deletes the keys from the disk and unlocks it. The cluster does not learn of that, so the command can wait
for it only on its own machine.
"""

import argparse
import fcntl
import glob
import os
import shlex
import sys
from collections.abc import Collection, Mapping, Sequence
from typing import Any

from dfs.cli import flags
from dfs.cli.command import Command, Parser
from dfs.cli.errors import CommandFailed, UsageError
from dfs.cli.output import count, print_json, printable
from dfs.client.api import Client
from dfs.client.logins import ADMIN_FILE
from dfs.disk.real import sync_folder_descriptor
from dfs.health.layout import Disk, Layout, Starter
from dfs.protocol.errors import BadRequest, FileNotFound
from dfs.protocol.messages import NodeChange, NodeInfo
from dfs.protocol.redundancy import DEFAULT_COPIES
from dfs.protocol.values import NodeState
from dfs.runtime.address import Address, parse_address
from dfs.runtime.concurrency import pause
from dfs.runtime.disk_names import CHUNKS, METADATA, disk_of, is_metadata_disk, is_witness, machine_of
from dfs.runtime.local_cluster import KEY_FILE
from dfs.runtime.service_unit import service_user
from dfs.runtime.units import format_size
from dfs.serve import network
from dfs.serve.contents import SET_ASIDE
from dfs.serve.record import KEY_FILES

POLL_INTERVAL = 0.5
REFUSAL_TIMEOUT = 60.0
"""Seconds for which a removal may be refused in every round.  A change of the disk's state is listed much sooner."""
PROGRESS_INTERVAL = 10.0
REPORT_TIMEOUT = 15.0  # seconds that the first heartbeats of the disks are waited for
KEY_TIMEOUT = 60.0  # seconds that `dfs serve` gets to delete the keys from a disk that the cluster has forgotten
MAY_HOLD_KEY = "may still hold the cluster's key"
ELSEWHERE = "unplug it once `dfs serve` on its machine says that it was removed from the cluster"
OUT_OF_REACH = "erase it before you give it away, or run `dfs key rotate`"
STAYING = (NodeState.ALIVE, NodeState.SUSPECT, NodeState.MAINTENANCE)


def _path_of(server: Mapping[str, Any]) -> str:
    """Return the path of a chunk server's disk: from its label, which a missing disk still has, or else from its
    folder.
    """
    if label := server.get("label"):
        return str(label["path"])
    return str(server["disk"]["folder"]).removesuffix(f"/{CHUNKS}") if server["disk"] else ""


def _disk(server: Mapping[str, Any]) -> Disk:
    """Convert a chunk server of the status document to a Disk, with only the fields from which machines get their
    names.
    """
    state = NodeState[server.get("state", "alive").upper()]
    machine = (server.get("label") or {}).get("machine", "")
    return Disk(server["name"], server["address"], "", ("", ""), state, machine=machine)


def _disks_of(machine: str, servers: Collection[Mapping[str, Any]]) -> set[str]:
    """Return the names of a machine's disks, grouped as in `dfs status` and `dfs whatif`.  Raises CommandFailed if the
    machine's name is ambiguous.
    """
    layout = Layout(tuple(map(_disk, servers)), (), Starter.SERVE)
    found = layout.disks_of(f"[{machine}]" if ":" in machine and machine[0] != "[" else machine)
    hosts = sorted({disk.host for disk in found if machine in layout.machine_names(disk.host)})
    if len(hosts) > 1:
        raise CommandFailed(f"{machine} may be any of {', '.join(hosts)}", "give the address of the machine", 2)
    for host in hosts:
        if len(layout.machine_names(host)) > 1:
            hint = "give that address for all of them, or the names of the disks"
            raise CommandFailed(f"{host} has disks of {machine} and of other machines", hint, 2)
    return {disk.name for disk in found}


def meant(word: str, servers: Collection[Mapping[str, Any]]) -> set[str]:
    """Return the names of the disks that an argument means: a disk, a machine, a path, or MACHINE:PATH.  Raises
    CommandFailed.

    :param servers: the ``chunk_servers`` of the status document.
    """
    names = [each["name"] for each in servers]
    if word in names:
        return {word}
    machine, colon, path = word.rpartition(":/")
    if colon:
        path = f"/{path}"
    elif "/" in word:
        machine = ""
        path = word
    else:
        machine = word
        path = ""

    if machine:
        found = _disks_of(machine, servers)
    else:
        found = set(names) if path else set()
    if path:
        paths = {os.path.abspath(path), os.path.realpath(path)}
        found &= {each["name"] for each in servers if _path_of(each) in paths}
        if len(found) > 1:
            raise CommandFailed(f"{word} may be any of {', '.join(sorted(found))}", "give the name of the disk", 2)
    if not found:
        raise CommandFailed(f"there is no disk or machine {word}", f"the disks are {', '.join(names)}", 3)
    return found


def _refuse_metadata_disk(word: str, members: Collection[Mapping[str, Any]]) -> None:
    for each in members:
        name = disk_of(each["name"])
        folder = each["disk"]["folder"] if each["disk"] else ""
        is_named = word == name or folder == os.path.join(os.path.abspath(word), METADATA)
        if is_witness(name) and (is_named or word in (machine_of(name), parse_address(each["address"]).host)):
            member = shlex.quote(each["name"])
            hint = f"stop `dfs serve` there, run `dfs meta remove --name {member}`, and erase its folder"
            raise CommandFailed(f"{word} is a witness, which has no data to move", hint, 2)
        if is_metadata_disk(name) and is_named:
            hint = (
                "to stop using it, run `sudo dfs serve --install --without metadata`. "
                "If dfs is not a service, restart `dfs serve` without --metadata"
            )
            raise CommandFailed(f"{word} holds only metadata", hint, 2)


def _dead_names(nodes: Collection[NodeInfo]) -> set[str]:
    return {node.name for node in nodes if node.state is NodeState.DEAD}


async def _drain_and_remove(
    client: Client,
    names: Collection[str],
    leaving: list[NodeInfo],
    options: argparse.Namespace,
    reactor: Any,
    started_at: float,
) -> set[str]:
    """Drain and remove the disks with these names, until the cluster lists none of them.

    Returns the names of those that were dead when they were last listed.  Raises BadRequest if a removal stays refused.
    """
    dead = _dead_names(leaving)
    reported_at = started_at
    unrefused_at = reactor.seconds()
    while leaving:
        with_member = {disk_of(member.name) for member in (await client.membership.members()).members}
        dead -= {node.name for node in leaving}  # a disk that is still listed may have come back
        dead |= _dead_names(leaving)

        refusal = None
        for node in leaving:
            if node.state in STAYING:
                await client.operator.change(f"{node.name}/{node.node}", NodeChange.DRAIN)
            elif _is_to_be_removed(node, with_member):
                refusal = await _remove(client, node, options.discard_unknown) or refusal
        if refusal is None:
            unrefused_at = reactor.seconds()
        elif reactor.seconds() - unrefused_at > REFUSAL_TIMEOUT:
            raise refusal

        if reactor.seconds() - reported_at > PROGRESS_INTERVAL and not options.json:
            reported_at = reactor.seconds()
            _print_progress(leaving, refusal)
        await pause(reactor, POLL_INTERVAL)
        leaving = [node for node in await client.operator.nodes() if node.name in names]
    return dead


def _print_progress(leaving: Collection[NodeInfo], refusal: BadRequest | None) -> None:
    left = sum(node.left_bytes for node in leaving)
    why = "if this does not shrink, `dfs status` says why"
    if refusal is not None:
        why = f"{refusal.message}; {refusal.hint}" if refusal.hint else refusal.message
    print(f"{format_size(left)} left to move; {why}", file=sys.stderr)


async def retire(client: Client, options: argparse.Namespace, reactor: Any) -> int:
    """`dfs retire`: check that the other disks can hold the data, remove these, and say whether they are safe to
    unplug.
    """
    status = await client.monitor.status()
    servers = status["chunk_servers"]
    for word in options.names:
        _refuse_metadata_disk(word, status["meta"])
    names = {name for word in options.names for name in meant(word, servers)}
    nodes = await _reported_nodes(client, reactor)
    leaving = [node for node in nodes if node.name in names]
    staying = [node for node in nodes if node.name not in names and node.state in STAYING]
    await _check_rest(client, leaving, staying)

    titles = {each["name"]: _title(each) for each in servers}
    listed = ", ".join(titles[name] for name in sorted(names))
    size = sum(node.bytes for node in leaving)
    if not options.json:
        print(f"{'would retire' if options.dry_run else 'retiring'} {listed}: {format_size(size)} to move", flush=True)

    started_at = reactor.seconds()
    keyed = [each for each in servers if each["name"] in names and each.get("label")]  # disks of `dfs serve`
    dead = _dead_names(leaving)  # reading these might hang
    here = {each["name"]: _path_of(each) for each in keyed if each["name"] not in dead and _is_here(each)}
    document = {"disks": sorted(names), "bytes": size, "retired": not options.dry_run}
    if options.dry_run:
        if options.json:
            print_json(document)
        return 0

    dead = await _drain_and_remove(client, names, leaving, options, reactor, started_at)
    await _wait_for_keys([path for name, path in here.items() if name not in dead], reactor)

    unsure = sorted(each["name"] for each in keyed if each["name"] in dead or each["name"] not in here)
    if options.json:
        print_json(document | {"may_hold_key": unsure})
        return 0
    for name in sorted(names.difference(unsure)):
        print(f"{titles[name]}: no longer part of the cluster, and safe to unplug after `umount`")
    for name in unsure:
        advice = OUT_OF_REACH if name in dead else ELSEWHERE
        print(f"{titles[name]}: no longer part of the cluster, but it {MAY_HOLD_KEY}: {advice}")
    if service_user() is not None:
        _advise_service(names, [each for each in servers if each.get("label") and _is_on_this_machine(each)])
    return 0


def _title(server: Mapping[str, Any]) -> str:
    """Name a disk of `dfs serve` by its folder, which the owner knows, and by its name in the cluster."""
    return printable(f"{_path_of(server)} ({server['name']})" if server.get("label") else server["name"])


def _advise_service(retired: Collection[str], servers: Collection[Mapping[str, Any]]) -> None:
    """Print the command after which this machine's service no longer looks for its retired disks.

    :param servers: those of this machine, as they were before.
    """
    in_use = {_path_of(each) for each in servers if each["name"] not in retired}  # a new disk may be at the same path
    flags = [word for path in sorted(set(map(_path_of, servers)) - in_use) for word in ("--without", path)]
    if flags and in_use:
        command = shlex.join(["sudo", "dfs", "serve", "--install", *flags])
        print(f"To take the retired disks out of the service, run:  {command}")


def _is_on_this_machine(server: Mapping[str, Any]) -> bool:
    return bool(server["address"]) and not network.why_not_free(Address(parse_address(server["address"]).host, 0))


def _is_here(server: Mapping[str, Any]) -> bool:
    """Whether a chunk server's disk is on this machine, and readable.  Its address is checked too, because other
    machines often have disks at the same paths.
    """
    path = _path_of(server)
    is_readable = _is_on_this_machine(server) and os.access(path, os.R_OK)
    return is_readable and os.path.exists(os.path.join(path, KEY_FILE))


async def _wait_for_keys(paths: Sequence[str], reactor: Any) -> None:
    """Wait until `dfs serve` has deleted the keys from these disks and has unlocked them.  Raises CommandFailed."""
    end = reactor.seconds() + KEY_TIMEOUT
    while paths := [path for path in paths if not _is_let_go(path)]:
        if reactor.seconds() > end:
            message = f"{', '.join(paths)}: no longer part of the cluster, but it {MAY_HOLD_KEY}"
            raise CommandFailed(message, _advice_for_kept_keys(paths))
        await pause(reactor, POLL_INTERVAL)


def _advice_for_kept_keys(paths: Sequence[str]) -> str:
    """Return the hint for retired disks that still hold the cluster's key.  `dfs serve` keeps a disk's key on purpose
    while a former member's folder on it may have changes.
    """
    folders = sorted(folder for path in paths for folder in glob.glob(f"{glob.escape(path)}/{SET_ASIDE}*"))
    if not folders:
        return OUT_OF_REACH
    return (
        f"do not erase it yet: {' or '.join(folders)} may have changes that the cluster lacks. "
        "If you miss no file, erase that metadata with `dfs meta discard FOLDER`; the key then goes too"
    )


def _is_let_go(path: str) -> bool:
    """Whether `dfs serve` has deleted the keys from this disk and has unlocked it.  If so, the folder is synced, so
    that a power cut does not bring the keys back.
    """
    try:
        folder = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
        try:
            if not {*KEY_FILES, ADMIN_FILE}.isdisjoint(os.listdir(folder)):
                return False
            fcntl.flock(folder, fcntl.LOCK_SH | fcntl.LOCK_NB)
            sync_folder_descriptor(folder)
        finally:
            os.close(folder)
    except OSError:
        return False
    return True


def _is_to_be_removed(node: NodeInfo, with_member: Collection[str]) -> bool:
    """Whether to ask the cluster now to remove this node.  For a live disk it is repeated, because the answer says what
    it waits for.

    :param with_member: the disks that have a metadata member.
    """
    if node.state is NodeState.DEAD:
        return not node.removing
    return node.state is NodeState.DRAINED and node.name not in with_member


async def _remove(client: Client, node: NodeInfo, discard_unknown: bool) -> BadRequest | None:
    """Ask the cluster to remove a disk.  Returns the refusal if it cannot be removed now, or else None.

    The removal may wait for the owner.  Otherwise the disk's state has changed since it was listed, so the next round
    decides again.  A dead disk may have come back.  A drained one is drained anew whenever one of its chunks loses a
    replica elsewhere, which the removal of another disk causes.  A second listing cannot confirm that, because listings
    lag behind the tables.
    """
    change = NodeChange.REMOVE_WITH_UNKNOWN if discard_unknown else NodeChange.REMOVE
    try:
        await client.operator.change(f"{node.name}/{node.node}", change)
    except FileNotFound:  # it is removed already, as when the request was sent again to a new leader
        pass
    except BadRequest as refusal:
        return refusal
    return None


async def _reported_nodes(client: Client, reactor: Any) -> Sequence[NodeInfo]:
    """List the chunk servers, after waiting a while for all to report their free space.  A new leader knows the free
    space of a disk only from its first heartbeat.  Until then the disk may count as suspect.
    """
    end = reactor.seconds() + REPORT_TIMEOUT
    while True:
        nodes = await client.operator.nodes()
        silent = [node.name for node in nodes if node.state in (NodeState.ALIVE, NodeState.SUSPECT) and not node.total]
        if not silent or reactor.seconds() > end:
            return nodes
        await pause(reactor, POLL_INTERVAL)


async def _check_rest(client: Client, leaving: list[NodeInfo], staying: list[NodeInfo]) -> None:
    """Check that the staying disks are enough, in number and in free space, to hold the files.  Raises
    CommandFailed."""
    policies = (await client.folders.coding()).policies
    copies = max((each.policy.scheme.pieces for each in policies if each.policy), default=DEFAULT_COPIES)
    if len(staying) < copies:
        hint = "add a disk first, or choose a scheme for fewer disks with `dfs redundancy`" if staying else "add a disk"
        raise CommandFailed(f"{count(len(staying), 'disk')} would be left, but the redundancy needs {copies}", hint, 2)
    size = sum(node.bytes for node in leaving)
    free = sum(node.free for node in staying)
    silent = [node.name for node in staying if not node.total]
    if size > free and silent:
        raise CommandFailed(f"the free space of {', '.join(silent)} is not known yet", "try again in a moment", 5)
    if size > free:
        message = f"{format_size(size)} would have to move, but the other disks have only {format_size(free)} free"
        raise CommandFailed(message, "add a disk first", 2)


def _flags(parser: Parser) -> None:
    examples = "examples:\n  dfs retire /mnt/disk2\n  dfs retire nas2:/mnt/a\n  dfs retire nas2\n  dfs retire 10.0.0.7"
    parser.take_names("[flags] DISK|MACHINE ...", examples)
    parser.add_argument("--dry-run", action="store_true", help="only say which disks are meant, and what has to move")
    flags.discard_unknown(parser)


def _check(options: argparse.Namespace) -> None:
    if not options.names:
        raise UsageError("name a disk or a machine", "`dfs status` lists them")


GOES_ON = "the data keeps moving: run the same command again to finish, or `dfs node undrain DISK` to keep the disk"
RETIRE = Command(retire, _flags, check=_check, if_interrupted=GOES_ON)
