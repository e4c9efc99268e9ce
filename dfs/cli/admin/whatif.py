"""`dfs whatif`: predicts what the loss or the drain of nodes would cost.  It only reads the metadata.

A lost node is one whose disks never come back.  Nodes that are dead, or whose disks have failed, are not counted on.
"""

import argparse
from collections.abc import Callable, Collection, Sequence
from pathlib import PurePosixPath
from typing import Any

from attrs import asdict

from dfs.cli import flags
from dfs.cli.admin.status import disk_line
from dfs.cli.command import Command, Parser
from dfs.cli.errors import CommandFailed
from dfs.cli.output import count, print_json, printable, table
from dfs.client.admin.status import bad_disks, failed_servers
from dfs.client.admin.whatif import AllLosses, Pair, WhatIf
from dfs.client.api import Client
from dfs.health import Health
from dfs.health.capacity import uploads_with
from dfs.health.layout import Disk, Layout, Member, Starter
from dfs.health.survival import is_pair, metadata_after, metadata_fate, stop, whole_backup
from dfs.protocol.messages import ChunkServerInfo, SurveyedNode
from dfs.protocol.redundancy import DEFAULT_COPIES, Scheme
from dfs.protocol.values import NodeState
from dfs.runtime.disk_names import machine_of
from dfs.runtime.options import REPLICATION
from dfs.runtime.settings import Settings
from dfs.runtime.units import format_duration, format_size

PAIRS_SHOWN = 20
UPLOADS = {"whole": "get all copies", "degraded": "get fewer copies than asked for", "refused": "are refused"}
PLACES = (NodeState.ALIVE, NodeState.SUSPECT, NodeState.MAINTENANCE)
"""Where a copy counts for the future."""


async def whatif(client: Client, options: argparse.Namespace, settings: Settings) -> int:
    """`dfs whatif`: predict the cost of one loss or drain, or with --survey of losing each node and each pair.  The
    exit code is 0 whatever the answer.
    """
    servers = (await client.status()).chunk_servers
    health = await client.monitor.health(counts=False)
    layout = health.layout
    if options.survey:
        return await _survey(client, options, servers, health)

    loses, what = _losing(options, layout)
    lost = [server for server in servers if loses(server)]
    known: list[Disk | Member] = [*layout.disks, *layout.members]
    words = options.lose or options.drain or ()
    named = {word for word in words if any(_is_named(each, [word], layout) for each in known)}
    _check_named(options, named, lost, layout)

    sound = [server for server in servers if not loses(server) and not bad_disks([server])]
    places = sum(server.state in PLACES for server in sound)
    failed = failed_servers(servers)
    fold = WhatIf(loses, places, drains=bool(options.drain))
    async for part in client.survey():
        fold.take(part.without(failed) if failed else part)

    left = [server for server in sound if server.state is NodeState.ALIVE]
    rate, rate_is = await _rate(client, options.rate)
    document = {
        "question": what,
        "nodes": sorted(server.name for server in lost),
        **asdict(fold.losses),
        "seconds": fold.losses.to_copy / rate if rate else None,
        "rate": rate,
        "rate_is": rate_is,
        "free": sum(server.free for server in left),
        "uploads": _uploads(len(left), health, settings[REPLICATION]),
        "disks": bad_disks(servers),
    }
    if not options.drain:
        metadata = document["metadata"] = metadata_loss(options, layout)
        backups = fold.backups, fold.backups_left, whole_backup(health.mirrors)
        metadata["effect"] = metadata_fate(layout, metadata["lost"], len(sound), *backups)
        stops_for_good = metadata["outcome"] == "stops" and not is_pair(layout)  # one of a pair goes on by itself
        if metadata["outcome"] == "lost" or stops_for_good:
            document["uploads"] = "refused"

    if options.json:
        print_json(document)
    else:
        print(show(document, bool(options.drain), layout))
        if not options.drain:
            _print_stop(health)
    return 0


def _print_stop(health: Health) -> None:
    """Print which losses would stop dfs until it is recovered, if any would."""
    if sentences := stop(health.survives, health.layout):
        print(f"\n{printable(sentences)}")


async def _rate(client: Client, given: int | None) -> tuple[int, str]:
    """Return the bytes a second with which the time of repairs is estimated (0 if unknown), and a text on where that
    figure is from.
    """
    if given:
        return given, "the given rate"
    found = await client.operator.redundancy()
    if found.usual:
        return found.usual, "the latest rate of repairs"
    return found.allowed, "the rate that the limits allow: none was measured yet"


def _check_named(options: argparse.Namespace, known: set[str], lost: list[ChunkServerInfo], layout: Layout) -> None:
    """Raise CommandFailed if a given name, rack or site matches no server."""
    unknown = sorted(set(options.lose or options.drain or ()) - known)
    if unknown:
        raise CommandFailed(f"there is no chunk server {', '.join(unknown)}", "`dfs status` names them", 3)
    if not lost and options.lose_rack is not None:
        raise CommandFailed(f"no chunk server is in the rack {options.lose_rack}", "`dfs status` names them", 3)
    if options.lose_site is not None and options.lose_site not in layout.sites | {each.rack for each in lost}:
        named = ", ".join(sorted(layout.sites - {""}))
        hint = f"the sites are {named}" if named else "`dfs serve --site NAME` names that of a machine"
        raise CommandFailed(f"no machine is at the site {options.lose_site}", hint, 3)


def _uploads(left: int, health: Health, replication: int) -> str:
    """Predict whether uploads are whole, degraded or refused with ``left`` disks.  The cluster's default scheme counts,
    unless this client asks for another number of copies.
    """
    capacity = health.room
    scheme = Scheme.copies(replication)
    quorum = replication // 2 + 1
    if capacity is not None and replication == DEFAULT_COPIES:
        scheme = capacity.scheme
        quorum = capacity.quorum
    return uploads_with(left, scheme, 1 if capacity is not None and capacity.lowers_quorum else quorum)


def _is_named(server: Disk | Member, words: Collection[str], layout: Layout) -> bool:
    """Whether one of ``words`` means this server: by its name, its machine, its folder or one above that, or
    MACHINE:FOLDER.
    """
    folder = PurePosixPath(server.path or "/")
    disk = server.disk if isinstance(server, Member) else server.name
    paths = {str(path) for path in (folder, *folder.parents) if path.name}

    def is_on(machine: str) -> bool:
        is_called = machine in (server.host, layout.machine_name(server.host), *layout.machine_names(server.host))
        return is_called or (machine == machine_of(disk) and disk in {each.name for each in layout.disks_of(machine)})

    def is_meant(word: str) -> bool:
        machines = [word, *(word.removesuffix(f":{path}") for path in paths)]
        return word == server.name or word in paths or any(map(is_on, machines))

    return any(map(is_meant, words))


def metadata_loss(options: argparse.Namespace, layout: Layout) -> dict[str, Any]:
    """Predict what the loss does to the metadata servers.  It takes those that are named, those on the machines of a
    lost rack or site, and those on a lost disk.
    """
    asked = set(options.lose or ())
    loses, _ = _losing(options, layout)
    disks = [disk for disk in layout.disks if loses(disk)]
    lost = layout.members_on({disk.host for disk in disks if options.lose_rack}, disks)
    lost |= {each.name for each in layout.members if _is_named(each, asked, layout)}
    lost |= {each.name for each in layout.members if each.site == options.lose_site}
    left = sum(each.is_up and each.name not in lost for each in layout.members)
    return {"members": len(layout.members), "lost": sorted(lost), "left": left, "outcome": metadata_after(layout, lost)}


def _losing(
    options: argparse.Namespace, layout: Layout
) -> tuple[Callable[[SurveyedNode | ChunkServerInfo | Disk], bool], str]:
    """Return a test for whether a node is among the lost or drained ones, and the question as text."""
    if asked := frozenset(options.lose or options.drain or ()):
        names = {disk.name for disk in layout.disks if _is_named(disk, asked, layout)}
        verb = "drain" if options.drain else "lose"
        return lambda node: node.name in names, f"{verb} {', '.join(sorted(names or asked))}"
    noun, rack = ("rack", options.lose_rack) if options.lose_site is None else ("site", options.lose_site)
    return lambda node: node.rack == rack or node.rack.startswith(f"{rack}/"), f"lose the {noun} {rack}"


def show(document: dict[str, Any], drain: bool, layout: Layout) -> str:
    """Format the prediction as text."""
    disks = [disk for disk in layout.disks if disk.name in document["nodes"]]
    which = layout.phrase(disks) if disks and layout.starter is Starter.SERVE else count(len(document["nodes"]), "node")
    lines = [f"if we {document['question']} ({printable(which)}):"]
    if not drain:
        what = f"{count(document['chunks_lost'], 'chunk')}, {format_size(document['bytes_lost'])}"
        lines.append(f"  files lost      {document['files_lost']} ({what})")
        lines += [f"                  {printable(name)}" for name in document["names"]]
        if past := document["past_files_lost"]:
            lines.append(f"                  {count(past, 'file')} that only the trash or the history keeps")
        single = f"{count(document['files_single'], 'file')}, {count(document['chunks_single'], 'chunk')}"
        lines.append(f"  with one copy   {single}")
    room = "" if document["to_copy"] <= document["free"] else ": more than the other nodes have room for"
    free = format_size(document["free"])
    short = count(document["chunks_short"], "chunk")
    lines.append(f"  to be copied    {format_size(document['to_copy'])} for {short}, {free} free{room}")
    if document["chunks_without_place"]:
        verdict = "the drain cannot end" if drain else "they have too few copies"
        chunks = count(document["chunks_without_place"], "chunk")
        lines.append(f"  without place   {chunks}: too few nodes are left, {verdict} until you add a chunk server")
    if document["seconds"] is not None:
        lines.append(f"  time            {format_duration(document['seconds'])} at {document['rate_is']}")
    if metadata := document.get("metadata"):
        left = f"{metadata['left']} of {count(metadata['members'], 'server')} left"
        lines.append(f"  metadata        {left}. {metadata['effect'] or 'The cluster would go on.'}")
    lines.append(f"  new uploads     {UPLOADS[document['uploads']]}")
    if document["already_lost"]:
        lines.append(f"  unreadable now  {count(document['already_lost'], 'chunk')}, whatever happens: see dfs fsck")
    return "\n".join([*lines, *map(disk_line, document.get("disks", ()))])


async def _survey(
    client: Client, options: argparse.Namespace, servers: Sequence[ChunkServerInfo], health: Health
) -> int:
    layout = health.layout
    fold = AllLosses()
    failed = failed_servers(servers)
    async for part in client.survey():
        fold.take(part.without(failed) if failed else part)
    document = survey_document(fold) | {"disks": bad_disks(servers)}
    if options.json:
        print_json(document)
        return 0
    named = {disk.name: printable(layout.disk_name(disk)) for disk in layout.disks}

    def name(node: str) -> str:
        return named.get(node, node)

    rows: list[tuple[str, ...]] = [("node", "chunks", "lost with it", "left with one copy", "to copy")]
    rows += [
        (name(each["node"]), *(str(each[key]) for key in ("chunks", "lost", "single")), format_size(each["to_copy"]))
        for each in document["nodes"]
    ]
    print(table(rows))
    print()
    if document["pairs"]:
        pairs = document["pairs"][:PAIRS_SHOWN]
        print(table([("pair", "chunks lost"), *((" and ".join(map(name, p["nodes"])), str(p["lost"])) for p in pairs)]))
    else:
        print("no pair of nodes holds the only two copies of a chunk")
    if document["already_lost"]:
        print(f"{document['already_lost']} chunks cannot be read now: see dfs fsck")
    for disk in document["disks"]:
        print(disk_line(disk))
    _print_stop(health)
    return 0


def survey_document(fold: AllLosses) -> dict[str, Any]:
    """Build the document of --survey: all single nodes, and all pairs whose loss would lose data, the worst first."""

    def name(number: int) -> str:
        return fold.nodes[number].name

    def weight(pair: Pair) -> tuple[int, str, str]:
        return -fold.pairs_lost[pair], name(pair.one), name(pair.other)

    nodes = [
        {
            "node": name(number),
            "rack": fold.nodes[number].rack,
            "chunks": fold.chunks[number],
            "lost": fold.lost[number],
            "single": fold.single[number],
            "to_copy": fold.bytes[number],
        }
        for number in sorted(fold.nodes, key=lambda number: (-fold.lost[number], -fold.single[number], name(number)))
    ]
    pairs = [
        {"nodes": [name(pair.one), name(pair.other)], "lost": fold.pairs_lost[pair]}
        for pair in sorted(fold.pairs_lost, key=weight)
    ]
    return {"nodes": nodes, "pairs": pairs, "already_lost": fold.already_lost}


def _nodes(text: str) -> list[str]:
    """Split a list of at least one node at its commas, for argparse."""
    found = [name.rstrip("/") or name for name in text.split(",") if name]
    if not found:
        raise argparse.ArgumentTypeError("name at least one node")
    return found


def _whatif_flags(parser: Parser) -> None:
    what = parser.add_mutually_exclusive_group(required=True)
    what.add_argument(
        "--lose",
        action="extend",
        metavar="NODE[,NODE...]",
        type=_nodes,
        help="lose these servers for good; give names, hosts, mount points or HOST:PATH",
    )
    what.add_argument("--lose-rack", metavar="RACK", help="lose this rack and all racks below it")
    what.add_argument("--lose-site", metavar="SITE", help="lose all machines of this `dfs serve --site`")
    what.add_argument(
        "--drain", action="extend", metavar="NODE[,NODE...]", type=_nodes, help="empty these chunk servers"
    )
    what.add_argument("--survey", action="store_true", help="lose each server, and each pair of servers")
    parser.add_argument(
        "--rate", type=flags.size, metavar="SIZE", help="estimate the time with this many bytes a second"
    )


WHATIF = Command(whatif, _whatif_flags)
