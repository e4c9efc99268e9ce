"""`dfs status`: the document of :mod:`dfs.client.admin.status`, for people."""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from typing import Any

from dfs.cli.command import Command, Parser
from dfs.cli.commands.exposure import exposure, exposure_lines
from dfs.cli.connect import folder_login
from dfs.cli.output import count, print_json, printable, table
from dfs.client.admin.problems import problems
from dfs.client.admin.status import disk_state, folder_schemes, has_shards
from dfs.client.admin.status import status as status
from dfs.client.logins import Login
from dfs.gateway.console.cluster.layout import Layout
from dfs.gateway.console.cluster.room import room
from dfs.protocol.redundancy import DEFAULT_COPIES, Scheme, is_weaker, machines_survived
from dfs.runtime.interfaces import Runtime
from dfs.runtime.units import format_duration, format_size

OPEN = "open: whoever reaches the ports may read, write and delete; `dfs protect on` ends that"
AT_REST = "all encrypted; a chunk server without encryption is refused"


def repair(document: dict[str, Any]) -> str:
    """How many copies are missing, and how fast they are made, in one line."""
    debt, healing = document["debt"], document.get("healing")
    if not debt["chunks"]:
        if any(disk_state(each) == "failed" and each["state"] != "dead" for each in document.get("chunk_servers", ())):
            return "not begun: a disk has failed, and may still come back"
        is_counting = healing is not None and healing["counting"]
        return "nothing to do as far as known, still counting" if is_counting else "nothing to do"
    chunks = f"{count(debt['chunks'], 'chunk')} ({format_size(debt['bytes'])})"
    parts = [f"{chunks} with too few copies, {debt['single_copy']} with only one"]
    if has_shards(document):
        missing = f"missing copies and shards: {debt['chunks']} ({format_size(debt['bytes'])})"
        parts = [f"{missing}, {debt['single_copy']} of chunks that can lose no more"]
    if debt.get("no_copy"):
        parts.append(f"{debt['no_copy']} {'OF UNREADABLE CHUNKS' if has_shards(document) else 'WITH NONE'}")
    if healing is None:
        return parts[0]
    if healing["aside"]:
        parts.append(f"{healing['aside']} that no server can take now")
    left = healing["seconds_left"]
    how_long = "time to go unknown" if left is None else f"about {format_duration(left)} to go"
    line = f"{', '.join(parts)}; copying {format_size(healing['rate'])}/s, {how_long}"
    return f"{line}; limited by: {healing['limit']}" if healing["limit"] else line


def redundancy_lines(document: dict[str, Any]) -> list[str]:
    """Nothing for a cluster without policies that is too small to gain by one."""
    if "redundancy" not in document:
        return []
    found, schemes = document["redundancy"], folder_schemes(document)
    default, advised = schemes.get("/", Scheme.copies(DEFAULT_COPIES)), Scheme.parse(found["advised"])
    parts = [f"as {default}"]
    if others := len(schemes.keys() - {"/"}):
        parts.append(f"{count(others, 'folder')} set separately")
    if document.get("chunk_servers"):
        parts.append(f"room for about {format_size(room(Layout(document), default))}")
    if found["waiting_bytes"]:
        why = f" ({printable(found['obstacle'])})" if found["obstacle"] else ""
        parts.append(f"{format_size(found['waiting_bytes'])} wait for their conversion{why}")
    if found["exposed_bytes"]:
        parts.append(f"{format_size(found['exposed_bytes'])} of them are less safe than their folder asks for")
    if gain := _gain(default, advised, found["machines"]):
        parts.append(f"`dfs redundancy / {advised.word}` would {gain}")
    return [f"stored  {'; '.join(parts)}"] if schemes or gain else []


def _gain(default: Scheme, advised: Scheme, machines: Sequence[int]) -> str:
    """Why the advised scheme is better, or "".  It must not be less safe in any way."""
    if is_weaker(advised, default, machines):
        return ""
    if (survived := machines_survived(advised, machines)) > machines_survived(default, machines):
        return f"survive the loss of {count(survived, 'machine')}, at {advised.overhead:.2f} times the files' size"
    if advised.overhead < default.overhead and advised.is_coded:
        return f"take {1 - advised.overhead / default.overhead:.0%} less space"
    return "be safer" if advised.parity > default.parity else ""


def mirror_line(mirror: dict[str, Any]) -> str:
    """How far a mirror is, and what is in its way."""
    lag = format_duration(mirror["lag_seconds"])
    parts = ["current" if mirror["state"] == "current" else f"{lag} behind"]
    if mirror["copied_up_to_ms"] is None:
        parts = [f"added {lag} ago, " + ("in its first round" if mirror["target"] else "has not run yet")]
    if mirror["refused"]:
        parts.append(f"{count(mirror['refused'], 'name')} refused")
    if mirror["held_deletes"]:
        parts.append(f"{count(mirror['held_deletes'], 'delete')} held back")
    where = mirror["folder"] + (f" to {mirror['target']}" if mirror["target"] else "")
    return printable(f"{mirror['name']} ({where}): " + "; ".join(filter(None, (*parts, mirror["problem"]))))


def leader_line(document: dict[str, Any]) -> str:
    """Who leads; one that others name and that cannot be reached from here is no election."""
    leads = document["leader"]
    unreached = [m["name"] for m in document["meta"] if m["role"] == "unreachable" and "problem" in m]
    if leads is None and document["said_to_lead"] in unreached:
        leads = f"{document['said_to_lead']} as the others say; it cannot be reached from here"
    return f"leader  {leads or 'none (election)'}, term {document['term']}"


def silent(document: dict[str, Any]) -> str:
    """What lies on servers that were not heard of late: nobody knows yet whether it is lost."""
    servers = [server for server in document["chunk_servers"] if server["state"] == "suspect"]
    if not servers:
        return ""
    names = ", ".join(server["name"] for server in servers)
    replicas = sum(server["chunks"] for server in servers)
    return f"{names}: {count(replicas, 'replica')} there cannot be reached; they are made anew if that lasts"


def shared_machines(document: dict[str, Any]) -> str:
    """What the loss of one machine would mean where copies have to share it; "" where they need not."""
    servers = [server for server in document["chunk_servers"] if server["state"] != "dead"]
    machines = {server["address"].rpartition(":")[0] for server in servers}
    if len(machines) == 1 < len(servers):
        return "all chunk servers run on one machine: if it is lost, so is every copy"
    if len(machines) == 2 < len(servers):
        return "chunk servers run on two machines: if one is lost, some chunks may keep a single copy"
    return ""


def disk_line(disk: dict[str, Any]) -> str:
    """One line about a disk that is not sound; ``disk`` is an item of dfs.client.admin.status.bad_disks."""
    what = "has failed" if disk["state"] == "failed" else "takes no more writes"
    return f"{disk['node']}: the disk of {printable(disk['folder'])} {what}; `dfs status` says what to do"


def _folder(server: dict[str, Any]) -> str:
    """The last column: the data folder, and what is wrong with its disk."""
    if not server.get("disk"):
        return "-"
    state = disk_state(server)
    if state == "sound":
        state = "full" if server.get("free") == 0 else ""
    notes = ", ".join(filter(None, (state.upper(), "encrypted" if server["disk"]["encrypted"] else "")))
    return printable(server["disk"]["folder"]) + (f" ({notes})" if notes else "")


def show(document: dict[str, Any]) -> str:
    """The same for people."""
    lines = [
        leader_line(document),
        f"files   {document['files']}, {format_size(document['bytes'])}",
        f"repair  {repair(document)}",
        *redundancy_lines(document),
        *(f"mirror  {mirror_line(each)}" for each in document.get("mirrors", ())),
    ]
    if document.get("protected") is not None:
        lines.append(f"access  protected; you are {document['user']}" if document["protected"] else f"access  {OPEN}")
    lines += exposure_lines(document)
    if document.get("at_rest"):
        lines.append(f"disks   {AT_REST}")
    if doubtful := silent(document):
        lines.append(f"silent  {doubtful}")
    lines += [f"waiting {sentence}" for sentence in document.get("healing", {}).get("paused", ())]
    lines += [f"ALARM   {printable(alarm)}" for alarm in document["alarms"]]
    meta: list[tuple[str, ...]] = [("metadata", "address", "role", "applied", "folder")]
    meta += [
        (m["name"], m["address"], m["role"], "-" if m["applied"] is None else str(m["applied"]), _folder(m))
        for m in document["meta"]
    ]
    lines += ["", table(meta)]
    lines += [f"{m['name']} is unreachable: {m['problem']}" for m in document["meta"] if "problem" in m]
    servers: list[tuple[str, ...]] = [("chunk server", "address", "state", "rack", "used", "free", "chunks", "folder")]
    for s in document["chunk_servers"]:
        amounts = format_size(s["used"]), format_size(s["free"]), str(s["chunks"])
        servers.append((s["name"], s["address"], s["state"], s["rack"] or "-", *amounts, _folder(s)))
    lines += ["", table(servers)]
    if warning := shared_machines(document):
        lines.append(warning)
    if gateways := [(each["name"], each["url"], each["state"]) for each in document.get("gateways", ())]:
        lines += ["", table([("gateway", "address", "state"), *gateways])]
    return "\n".join(lines)


async def show_status(runtime: Runtime, addresses: list[str], as_json: bool, login: Login | None = None) -> int:
    """`dfs status`."""
    document = await status(runtime, addresses, login)
    document |= await exposure(runtime, document, login)
    if as_json:
        print_json(document)
    else:
        print(show(document))
    return 0


async def _status(runtime: Runtime, addresses: list[str], options: argparse.Namespace) -> int:
    login = folder_login(options, addresses)
    if not options.check:
        return await show_status(runtime, addresses, options.json, login)
    document = await status(runtime, addresses, login)
    found = problems(document)
    if options.json:
        print_json(document | {"problems": found})
    else:
        print("".join(f"{printable(problem)}\n" for problem in found), end="")
    return 1 if found else 0


def _flags(parser: Parser) -> None:
    parser.add_argument(
        "--check", action="store_true", help="for cron: print only the problems, and exit with 1 if there are any"
    )


STATUS = Command(_status, _flags)
