"""`dfs meta`: list and change the members of the metadata cluster, back it up, and discard old metadata."""

import argparse
import os
import shlex
import sys
from collections.abc import Awaitable, Callable
from typing import Any

from dfs.cli.command import Action, Command, Parser
from dfs.cli.output import print_json, printable, table
from dfs.cli.sudo import become_service_user
from dfs.client.admin.members import Membership
from dfs.client.api import Client
from dfs.protocol.messages import Backups, MemberInfo, Members
from dfs.runtime.address import parse_address
from dfs.runtime.interfaces import Runtime
from dfs.runtime.units import format_size
lazy from dfs.serve.recovery.requests import send_discard

type Report = Callable[[str], None]


def nothing(text: str) -> None:
    """Report no progress, as is right for --json."""


async def meta(client: Client, options: argparse.Namespace) -> int:
    """`dfs meta`: run the chosen action on the membership, and print its outcome."""
    report = nothing if options.json else _line
    document, text = await ACTIONS[options.action](client.membership, options, report)
    if options.json:
        print_json(document)
    else:
        print(text)
    return 0


def _line(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


type Outcome = tuple[dict[str, Any], str]


async def show(membership: Membership, options: argparse.Namespace, report: Report) -> Outcome:
    """`dfs meta list`: list the members."""
    found = await membership.members()
    return document(found), listing(found)


async def add(membership: Membership, options: argparse.Namespace, report: Report) -> Outcome:
    """`dfs meta add`: add a server as a learner, wait until it has caught up, and promote it.  With --learner it is
    only added.
    """
    name = options.name
    address = str(parse_address(options.address))
    found = await membership.let_in(name, address)
    if options.learner:
        command = f"dfs meta promote --name {shlex.quote(name)}"
        return document(found), f"{name} is a learner; when it has caught up: {command}"
    report(f"{name} is let in at {address}; it catches up")
    await membership.caught_up(name)
    found = await membership.promote(name)
    return document(found), f"{name} votes. {strength(found)}"


async def promote(membership: Membership, options: argparse.Namespace, report: Report) -> Outcome:
    """Let a learner vote, once it has caught up."""
    await membership.caught_up(options.name)
    found = await membership.promote(options.name)
    return document(found), f"{options.name} votes. {strength(found)}"


async def remove(membership: Membership, options: argparse.Namespace, report: Report) -> Outcome:
    """`dfs meta remove`: remove a member from the cluster."""
    found = await membership.remove(options.name)
    left = f"{options.name} is removed and stops by itself; its name is not used again. {strength(found)}"
    return document(found), left


async def transfer(membership: Membership, options: argparse.Namespace, report: Report) -> Outcome:
    """`dfs meta transfer-leader`: make another member the leader."""
    leader = await membership.transfer(options.to)
    return {"leader": leader}, f"{leader} leads"


ACTIONS: dict[str, Callable[[Membership, argparse.Namespace, Report], Awaitable[Outcome]]] = {
    "list": show,
    "add": add,
    "promote": promote,
    "remove": remove,
    "transfer-leader": transfer,
}


def role(member: MemberInfo, found: Members) -> str:
    """Return "leader", "voter" or "learner"."""
    if member.name == found.leader:
        return "leader"
    return "voter" if member.voter else "learner"


def document(found: Members) -> dict[str, Any]:
    """Build the --json document of the members.  ``alive`` and ``behind`` (in log entries) are null if the answer is
    not a leader's.
    """
    led = found.leader == found.node
    return {
        "leader": found.leader,
        "term": found.term,
        "members": [
            {
                "name": member.name,
                "address": member.address,
                "role": role(member, found),
                "alive": member.alive if led else None,
                "behind": max(0, found.last_index - member.match) if led else None,
                "caught_up": member.caught_up if led else None,
            }
            for member in found.members
        ],
    }


def listing(found: Members) -> str:
    """Format the members as a table, with the leader and how many may fail."""
    led = found.leader == found.node
    rows: list[tuple[str, ...]] = [("metadata", "address", "role", "state", "behind")]
    for member in found.members:
        state = "-"
        if led:
            state = "alive" if member.alive else "silent"
        behind = str(max(0, found.last_index - member.match)) if led else "-"
        rows.append((member.name, member.address, role(member, found), state, behind))
    return f"leader  {found.leader or 'none (election)'}, term {found.term}\n\n{table(rows)}\n\n{strength(found)}"


def strength(found: Members) -> str:
    """Say how many more voters may fail.  A silent voter has failed already.  Without a leader's answer, all count as
    alive.
    """
    led = found.leader == found.node
    voters = sum(member.voter for member in found.members)
    answer = sum(member.voter and (member.alive or not led) for member in found.members)
    spare = max(0, answer - voters // 2 - 1) or "none"
    even = "; an even number is no better than one less" if voters % 2 == 0 else ""
    if answer < voters:
        return f"{answer} of {voters} voters answer: {spare} more may fail{even}"
    return f"{voters} voter{'s' if voters > 1 else ''}: {spare} of them may fail{even}"


async def backup(client: Client, options: argparse.Namespace) -> int:
    made = await client.backups.make()
    if options.json:
        print_json(backup_document(made))
    else:
        print(f"the metadata is backed up on the chunk servers ({format_size(made.size)}); backups kept: {made.count}")
    return 0


async def discard(runtime: Runtime, options: argparse.Namespace) -> int:
    outcome = await send_discard(options.folder, runtime)
    if options.json:
        print_json({"erased": options.folder})
    else:
        print(printable(outcome))
    return 0


def backup_document(backups: Backups) -> dict[str, Any]:
    """Build the --json document of the metadata's backups.  ``age`` is in seconds, and null without a backup."""
    age = None if backups.age_ms is None else backups.age_ms / 1000
    return {"age": age, "bytes": backups.size, "count": backups.count, "is_current": backups.is_current}


def _add_member_flags(parser: Parser) -> None:
    parser.add_argument(
        "--name", required=True, help="its name in `twistd dfs-meta --node-id`; a name cannot be used twice"
    )
    parser.add_argument(
        "--address", required=True, metavar="HOST:PORT", help="the address at which the other servers reach it"
    )
    parser.add_argument("--learner", action="store_true", help="add it as a learner, which follows but does not vote")


def _member_flags(parser: Parser) -> None:
    parser.add_argument("--name", required=True, help="the server's name, as `dfs meta list` shows it")


def _transfer_leader_flags(parser: Parser) -> None:
    parser.add_argument("--to", metavar="NAME", help="the new leader (default: the server that is most up to date)")


def _discard_flags(parser: Parser) -> None:
    parser.add_argument("folder", help="a folder that `dfs status` names, on this machine")


def _before_discard(options: argparse.Namespace) -> None:
    become_service_user([os.path.dirname(os.path.abspath(options.folder))])


_DISCARD = Command(discard, _discard_flags, before=_before_discard)


META = (
    Action("list", "List the metadata servers and how far each has caught up.", Command(meta)),
    Action(
        "add",
        "Add a server of `twistd dfs-meta --join`. It votes once it has caught up.",
        Command(meta, _add_member_flags),
    ),
    Action("promote", "Let a learner vote, once it has caught up.", Command(meta, _member_flags)),
    Action("remove", "Remove a metadata server for good. It stops by itself.", Command(meta, _member_flags)),
    Action(
        "transfer-leader",
        "Make another server the leader, without the pause of an election.",
        Command(meta, _transfer_leader_flags),
    ),
    Action("backup", "Back the metadata up onto the chunk servers now. `dfs serve` does it hourly.", Command(backup)),
    Action("discard", "Erase old metadata that `dfs serve` has set aside.", _DISCARD),
)
