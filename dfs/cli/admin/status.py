"""`dfs status`: shows the cluster's health and its servers, as text or as JSON."""

import argparse
from collections.abc import Sequence
from typing import Any

from attrs import asdict, evolve

from dfs.cli.admin.disk_stats import disks_document, stats_lines
from dfs.cli.admin.exposure import exposure, exposure_lines
from dfs.cli.admin.meta import backup_document
from dfs.cli.command import Command, Parser
from dfs.cli.connect import folder_login, is_served_disk
from dfs.cli.output import count, print_json, printable, show_time, table
from dfs.client import logins, outage_file
from dfs.client.admin.mirror_records import unprotected_document
from dfs.client.admin.monitor import gather_facts
from dfs.client.admin.status import best_view, disk_state, look
from dfs.client.errors import Unavailable
from dfs.disk.probe import DiskState
from dfs.health import Advice, Health, Problem, Tone
from dfs.health.advice import START_SERVE, is_mended_with, needs_owner
from dfs.health.answer import Capacity
from dfs.health.assessment import assess, unreachable
from dfs.health.capacity import room_sentences
from dfs.health.facts import are_awaited
from dfs.health.layout import Disk, Layout, Starter
from dfs.health.words import joined, large_trash, repair_need, rounded
from dfs.protocol.messages import ALL_BUCKETS, RepairObstacle, ServeOutage
from dfs.protocol.reported_target import is_outside_dfs
from dfs.runtime.interfaces import Runtime
from dfs.runtime.options import REPLICATION
from dfs.runtime.service_unit import service_home
from dfs.runtime.settings import Settings
from dfs.runtime.units import format_duration, format_size

OPEN = "open: whoever reaches the ports may read, write and delete; `dfs protect on` requires a login"
AT_REST = "all encrypted; a chunk server without encryption is refused"
MAX_UNPROTECTED_NAMED = 5
HOLDERS = ("files", "trash", "versions", "snapshots", "uploads", "other")
CONDITIONS = {DiskState.SOUND: "", DiskState.READ_ONLY: "READ-ONLY", DiskState.FAILED: "FAILED"}


def repair(document: dict[str, Any]) -> str:
    """Format in one line how much data has to be copied for repairs, and how fast that goes."""
    debt = document["debt"]
    healing = document.get("healing")
    if document["leader"] is None:
        return "not known without a leader"
    servers = document.get("chunk_servers", ())
    waits = [each["repair_in"] for each in servers if each.get("repair_in") is not None]
    wait = f"waits for a machine, for at most {rounded(min(waits))}" if waits else ""
    if not debt["chunks"]:
        if any(disk_state(each) == "failed" and each["state"] != "dead" for each in servers):
            return "not begun: a disk has failed, and may still come back"
        if wait:
            return wait
        if healing is not None and healing["counting"]:
            return "nothing to do as far as known, still counting"
        if any(each["state"] == "suspect" for each in servers):
            return "not begun: a disk is silent, and may still come back"
        if healing is not None and (owed := healing["owed_inventories"]):
            return f"nothing to do as far as known, still counting the data on {count(owed, 'disk')}"
        return "nothing to do"

    is_all_waiting = wait and healing is not None and healing["aside"] >= debt["chunks"] and not healing["obstacle"]
    parts = [f"{format_size(debt['bytes'])} to copy" if is_all_waiting else _repair_progress(debt, healing)]
    if wait:
        parts.append(wait)
    if debt["single_copy"]:
        parts.append("some files would not survive another lost disk")
    if debt.get("no_copy"):
        parts.append("SOME DATA CANNOT BE READ")
    return "; ".join(parts)


def _repair_progress(debt: dict[str, Any], healing: dict[str, Any] | None) -> str:
    size = format_size(debt["bytes"])
    if healing is None:
        return f"{size} to copy"

    obstacle = RepairObstacle[(healing["obstacle"] or "other").upper()]
    if healing["aside"] >= debt["chunks"]:
        # Without an obstacle the leader's own words tell it, as when no copy is left.
        what = f"wait for {repair_need(obstacle)}" if obstacle else "cannot be copied now"
        return f"{size} {what} ({healing['limit']})" if healing["limit"] else f"{size} {what}"

    parts = [f"{size} to copy"]
    if healing["rate"]:
        parts.append(f"at {format_size(healing['rate'])}/s")
    if healing["seconds_left"] is not None:
        parts.append(f"about {format_duration(healing['seconds_left'])} to go")
    if healing["limit"]:
        parts.append(f"limited by: {healing['limit']}")
    waiting = f"; a part waits for {repair_need(obstacle)}" if healing["aside"] else ""
    return ", ".join(parts) + waiting


def stored(health: Health, document: dict[str, Any]) -> str:
    """Format in one line the default scheme, the free space, and how far conversions are."""
    capacity = health.room
    coding = document.get("redundancy", {})
    if capacity is None:
        return ""
    parts = [f"as {capacity.scheme}"]
    if others := len(coding.get("folders", {}).keys() - {"/"}):
        parts.append(f"{count(others, 'bucket')} set separately")
    if health.can_upload is False:
        parts.append("uploads are refused")
    elif capacity.written != capacity.scheme:
        parts.append(f"new files get {capacity.written} while disks are missing")
    if capacity.fits:
        lasts = "" if capacity.full_in is None else f", which lasts about {rounded(capacity.full_in)}"
        parts.append(f"free space for about {format_size(capacity.fits)}{lasts}")
    if coding.get("waiting_bytes"):
        why = f" ({coding['obstacle']})" if coding["obstacle"] else ""
        parts.append(f"{format_size(coding['waiting_bytes'])} wait for their conversion{why}")
    return "; ".join(parts)


def folder_title(folder: str) -> str:
    """Return the name under which a mirror's folder is shown, such as "all buckets"."""
    return {ALL_BUCKETS: "all buckets", "": "files outside buckets"}.get(folder, folder)


def unprotected_lines(health: Health) -> list[str]:
    """Name the largest buckets that have no finished backup."""
    if health.unprotected is None or not health.unprotected.buckets:
        return []
    buckets = sorted(health.unprotected.buckets, key=lambda each: -each.bytes)
    named = [f"{folder_title(each.folder)} ({format_size(each.bytes)})" for each in buckets[:MAX_UNPROTECTED_NAMED]]
    if others := buckets[MAX_UNPROTECTED_NAMED:]:
        over = "over " * health.unprotected.is_cut
        named.append(f"and {over}{len(others)} more ({over}{format_size(sum(each.bytes for each in others))})")
    hint = "run `dfs mirror add NAME --all --to TARGET`. If a bucket needs no backup, run `dfs mirror exempt BUCKET`"
    if are_awaited(health.unprotected, health.mirrors):
        hint = "a mirror has yet to finish the first copy"
    return [printable(f"backup  missing for {', '.join(named)}"), f"        {hint}"]


DISK_TEXTS = {
    "absent": "the disk is not plugged in",
    "writing": "the disk is in use",
    "safe to unplug": "safe to unplug after `umount`",
}


def mirror_line(mirror: dict[str, Any]) -> str:
    """Format in one line how far behind a mirror is, and what holds it up."""
    lag = format_duration(mirror["lag_seconds"])
    parts = ["current" if mirror["state"] == "current" else f"{lag} behind"]
    if mirror["state"] == "current" and mirror["problem"]:  # the target may be gone, with all that was copied
        parts = ["nothing new to copy"]
    if mirror["copied_up_to_ms"] is None:
        parts = [f"added {lag} ago, " + ("making its first copy" if mirror["target"] else "has not run yet")]
    if mirror["refused"]:
        parts.append(f"{count(mirror['refused'], 'name')} refused")
    if mirror["held_deletes"] and mirror.get("is_repository"):
        parts.append(f"keeps {count(mirror['held_deletes'], 'former file')} until you confirm the loss")
    elif mirror["held_deletes"]:
        parts.append(f"{count(mirror['held_deletes'], 'delete')} held back, counting overwrites")
    if mirror["test_problem"]:
        parts.append(mirror["test_problem"])
    elif mirror["tested_ms"]:
        parts.append(f"tested on {show_time(mirror['tested_ms'])[:10]}")
    if mirror["keeps_past"] is False:
        parts.append("the target keeps no history")
    if mirror.get("shares_disk"):
        parts.append("no backup, because it is on a disk of the cluster")
    if mirror.get("disk"):
        parts.append(DISK_TEXTS[mirror["disk"]])
    if mirror.get("disk") == "absent" and mirror["copied_up_to_ms"] is not None:
        parts[-1] += f", and was last updated on {show_time(mirror['copied_up_to_ms'])[:10]}"
    if left_out := mirror.get("left_out"):
        parts.append(f"leaves out {', '.join(map(folder_title, left_out))}")
    where = folder_title(mirror["folder"]) + (f" to {mirror['target']}" if mirror["target"] else "")
    if mirror.get("is_encrypted"):
        where += ", encrypted"
    elif is_outside_dfs(mirror["target"]):
        where += ", not encrypted"
    if machine := mirror.get("machine"):
        where += f", run by {machine}"
    return printable(f"{mirror['name']} ({where}): " + "; ".join(filter(None, (*parts, mirror["problem"]))))


def backup_lines(health: Health) -> list[str]:
    """Return the line with the age of the metadata's backup, or no line if there is no backup."""
    if (backups := health.backups) is None or backups.age_ms is None:
        return []
    current = "; nothing has changed since" * backups.is_current
    return [f"backup  of the metadata, {rounded(backups.age_ms / 1000)} old{current}"]


def version_lines(layout: Layout) -> list[str]:
    """Return the lines that say which servers run which version, or none while all run the same."""
    lines = [f"{version} on {', '.join(names)}" for version, names in layout.versions.items()]
    return _labelled("version", lines) if len(lines) > 1 else []


def witness_lines(layout: Layout) -> list[str]:
    """Return a line for each witness.  It has no row in the table of the disks."""
    lines = []
    for each in layout.witnesses:
        state = "votes, and stores no files" if each.is_voter else "is catching up"
        lines.append(f"{layout.machine_name(each.host)} {state if each.is_up else 'does not answer'}")
    return _labelled("witness", lines)


def leader_line(document: dict[str, Any]) -> str:
    """Format the line that names the leader.  A leader that the others name, but that cannot be reached from here, is
    not shown as an election.
    """
    leads = document["leader"]
    unreached = [m["name"] for m in document["meta"] if m["role"] == "unreachable" and "problem" in m]
    if leads is None and document["said_to_lead"] in unreached:
        leads = f"{document['said_to_lead']} as the others say; it cannot be reached from here"
    return f"leader  {leads or 'none (election)'}, term {document['term']}"


def disk_line(disk: dict[str, Any]) -> str:
    """Format one line about a disk that has failed or is read-only.  ``disk`` is an item of
    dfs.client.admin.status.bad_disks.
    """
    what = "has failed" if disk["state"] == "failed" else "takes no more writes"
    return f"{disk['node']}: the disk of {printable(disk['folder'])} {what}; `dfs status` says what to do"


def _advice_lines(advice: Advice, cluster: Sequence[str]) -> list[str]:
    return [joined(advice.text, advice.reason), *(f"    {line}" for line in advice.lines(cluster))]


def _labelled(label: str, lines: Sequence[str]) -> list[str]:
    return [f"{'' if number else label:8}{printable(line)}" for number, line in enumerate(lines)]


def problem_lines(problem: Problem, cluster: Sequence[str] = ()) -> list[str]:
    """Format one problem with its advice.

    :param cluster: the flags by which the reader's `dfs` finds this cluster.
    """
    todo = (line for each in problem.advice for line in _advice_lines(each, cluster))
    return _labelled("PROBLEM", [joined(problem.summary, problem.effect), *todo])


def advice_lines(health: Health, cluster: Sequence[str] = ()) -> list[str]:
    """Format the advice that belongs to no problem."""
    return _labelled("advice", [line for each in health.advice for line in _advice_lines(each, cluster)])


def _disk_row(disk: Disk, layout: Layout, is_verbose: bool) -> dict[str, str]:
    if not disk.free:
        space = "full"
    else:
        space = "nearly full" if disk.is_nearly_full else ""
    notes = [CONDITIONS[disk.condition] or (space if disk.is_working else ""), "slow" * disk.is_slow]
    notes.append("stopped" * disk.is_stopped)
    if is_verbose:
        notes.append("metadata" * any(member.disk == disk.name for member in layout.members))
        notes.append("encrypted" * disk.is_encrypted)

    is_known = disk.has_reported and not disk.is_lost
    return {
        "server": disk.name,
        "disk": printable(disk.path),
        "machine": layout.machine_name(disk.host) if layout.starter is Starter.SERVE else disk.address,
        "state": "silent" if disk.is_in_doubt and not disk.has_reported else disk.state.name.lower(),
        "site" if layout.starter is Starter.SERVE else "rack": printable(disk.rack),
        "used": format_size(disk.used) if is_known else "-",
        "free": format_size(disk.free) if is_known else "-",
        "chunks": str(disk.chunks) if is_known else "-",
        "notes": ", ".join(filter(None, notes)),
        "model": printable(disk.hardware),
    }


def _hidden_columns(layout: Layout) -> set[str]:
    """Return the columns of the disk table that only --verbose shows."""
    hidden = {"chunks"}
    # In trouble, the model finds the disk in its case, and the server tells a new disk from the one that it replaces.
    is_well = all(disk.is_working for disk in layout.disks)
    if is_well:
        hidden.add("model")
    if layout.has_mount_points and is_well:
        hidden.add("server")
    if layout.has_mount_points and len(layout.machines) == 1:
        hidden.add("machine")
    return hidden


def _disk_table(layout: Layout, is_verbose: bool) -> str:
    """Format the table of the disks.  Columns that are empty for all disks are left out."""
    rows = [_disk_row(disk, layout, is_verbose) for disk in layout.in_owners_order(layout.disks)]
    hidden = set() if is_verbose else _hidden_columns(layout)
    heads = [head for head in rows[0] if head not in hidden and any(row[head] for row in rows)]
    return table([tuple(heads), *(tuple(row[head] or "-" for head in heads) for row in rows)])


def _member_folder(member: dict[str, Any]) -> str:
    if not member["disk"]:
        return "-"
    state = disk_state(member).replace("sound", "").upper()
    notes = ", ".join(filter(None, (state, "encrypted" * member["disk"]["encrypted"])))
    return printable(member["disk"]["folder"]) + (f" ({notes})" if notes else "")


def _servers(document: dict[str, Any]) -> list[str]:
    """Format the leader, and the tables of the metadata servers and the gateways."""
    meta: list[tuple[str, ...]] = [("metadata", "address", "role", "applied", "folder")]
    for each in document["meta"]:
        applied = "-" if each["applied"] is None else str(each["applied"])
        meta.append((each["name"], each["address"], each["role"], applied, _member_folder(each)))
    lines = [leader_line(document), table(meta)]
    lines += [f"{each['name']} is unreachable: {each['problem']}" for each in document["meta"] if "problem" in each]
    if gateways := [(each["name"], each["url"], each["state"]) for each in document["gateways"]]:
        lines += ["", table([("gateway", "address", "state"), *gateways])]
    return lines


def summary_lines(health: Health, cluster: Sequence[str] = ()) -> list[str]:
    """Format the top of `dfs status`: the main problem, whether the owner must act, how safe the files are, and what to
    type.  The other problems follow.

    Scripts look for the words "PROBLEM" and "needs you".
    """
    verdict = health.verdict
    results = [each for each in health.problems if is_mended_with(each, health.problems)]
    urgent = [each for each in health.problems if needs_owner(each) and each not in results]
    action = f"{count(len(urgent), 'problem')} need{'s' * (len(urgent) == 1)} you."
    action = action if urgent else "Nothing needs you now."
    if not health.problems:
        return [printable(line) for line in (verdict.headline, action, verdict.detail) if line]

    candidates = urgent or health.problems
    first = next((each for each in candidates if each is verdict.problem), candidates[0])
    lines = list(filter(None, (problem_lines(first)[0], action, printable(verdict.beside(first)))))
    lines += _labelled("to do", [line for each in first.advice for line in _advice_lines(each, cluster)])
    for problem in health.problems:
        if problem is not first:
            lines += ["", *problem_lines(evolve(problem, advice=()) if problem in results else problem, cluster)]
    return lines


def _files_line(health: Health) -> str:
    """Format the line with the number and the size of the files.  Buckets and folders that were created count too."""
    if not health.files:
        return "files   none"
    noun = "file or folder" if health.files == 1 else "files and folders"
    return f"files   {health.files:,} {noun}, {format_size(health.bytes)}"


def _security_lines(document: dict[str, Any], is_verbose: bool) -> list[str]:
    """Format the lines on logins and encryption.  Without --verbose there is only the warning of an open cluster."""
    lines = []
    if document.get("protected") is False:
        lines.append(f"access  {OPEN}")
    if document.get("protected") and is_verbose:
        lines.append(f"access  protected; you are {document['user']}")
    if document.get("at_rest") and is_verbose:
        lines.append(f"disks   {AT_REST}")
    return lines


def _needs_servers(layout: Layout, document: dict[str, Any]) -> bool:
    """Whether to show the table of metadata servers without --verbose, because it explains a trouble.  Those of `dfs
    serve` fail with their disks, which are shown anyway.
    """
    is_one_missing = any(each["role"] == "unreachable" for each in document["meta"])
    return document["leader"] is None or (is_one_missing and layout.starter is not Starter.SERVE)


def show(health: Health, document: dict[str, Any], cluster: Sequence[str] = (), is_verbose: bool = False) -> str:
    """Format the whole text of `dfs status`: the summary, the disks, and then the rest.  Advice comes early if it is
    all there is to do about a trouble.
    """
    is_advice_late = bool(health.problems) or health.verdict.tone is Tone.WELL
    advice = advice_lines(health, cluster)
    lines = summary_lines(health, cluster)
    if is_verbose and health.verdict.stop:
        lines.append(printable(health.verdict.stop))
    if not is_advice_late:
        lines += advice
    if health.layout.disks:
        lines += ["", _disk_table(health.layout, is_verbose)]
    if is_verbose:
        lines += stats_lines(health)

    lines += ["", _files_line(health)]
    if (space := health.space) and (line := large_trash(space.trash, space.files, space.largest_in_trash)):
        lines += _labelled("trash", [line])
    if line := stored(health, document):
        lines += _labelled("stored", [line, *filter(None, [room_sentences(health.room) if health.room else ""])])
    lines.append(f"repair  {repair(document)}")
    lines += [f"mirror  {mirror_line(each)}" for each in document.get("mirrors", ())]
    lines += unprotected_lines(health)
    lines += witness_lines(health.layout)
    lines += version_lines(health.layout)
    lines += _security_lines(document, is_verbose)
    lines += exposure_lines(document)
    if is_verbose:
        lines += backup_lines(health)
        lines += [f"waiting {message}" for message in (health.healing.paused if health.healing else ())]
    if is_advice_late:
        lines += advice

    if is_verbose or _needs_servers(health.layout, document):
        lines += ["", *_servers(document)]
    return "\n".join(lines)


def _room_document(capacity: Capacity) -> dict[str, Any]:
    return {
        "bytes": capacity.fits,
        "scheme": capacity.written.word,
        "full_in": capacity.full_in,
        "bytes_in_all": capacity.fits_in_all,
        "machine_safe_bytes": capacity.machine_safe,
        "machine_safe_for": capacity.machine_safe_for,
    }


def health_document(health: Health, cluster: Sequence[str] = ()) -> dict[str, Any]:
    """The field ``health`` of ``--json``."""

    def advice(todo: Sequence[Advice]) -> list[dict[str, Any]]:
        return [{"text": each.text, "reason": each.reason, "commands": each.lines(cluster)} for each in todo]

    verdict = health.verdict
    capacity = health.room
    return {
        "headline": verdict.headline,
        "detail": verdict.detail,
        "stop": verdict.stop,
        "can_read": health.can_read,
        "can_upload": health.can_upload,
        "survives": health.survives and asdict(health.survives) | {"counted_ago": health.counted_ago},
        "room": capacity and _room_document(capacity),
        "space": health.space and {holder: getattr(health.space, holder) for holder in HOLDERS},
        "largest_in_trash": health.space and [asdict(each) for each in health.space.largest_in_trash],
        "metadata_backup": health.backups and backup_document(health.backups),
        "no_backup": health.unprotected and unprotected_document(health.unprotected),
        "disks": disks_document(health),
        "versions": health.layout.versions,
        "problems": [
            {"kind": each.kind, "subject": each.subject, "summary": each.summary, "effect": each.effect}
            | {"disks": list(each.disks), "advice": advice(each.advice)}
            for each in health.problems
        ],
        "advice": advice(health.advice),
    }


def cluster_flags(options: argparse.Namespace) -> list[str]:
    """Return the --meta, --dir and --config that were given.  Commands in advice repeat them, so that they reach the
    same cluster.
    """
    given = {"--meta": options.meta, "--dir": options.dir, "--config": options.config}
    return [word for flag, value in given.items() if value for word in (flag, value)]


def _local_outage(login: logins.Login | None, addresses: list[str]) -> ServeOutage | None:
    """Read why the `dfs serve` on this machine serves nothing, if it has published a reason.  Blocks."""
    login = login or logins.saved_for(addresses)
    clusters = [*([login.cluster] if login else []), outage_file.NO_CLUSTER]
    homes = dict.fromkeys(("", service_home()))  # the service has a user of its own, whose files root can read
    readers = outage_file.read, outage_file.read_end  # what a running one says goes first
    found = (read(cluster, home) for read in readers for cluster in clusters for home in homes)
    return next(filter(None, found), None)


async def _status(runtime: Runtime, addresses: list[str], options: argparse.Namespace, settings: Settings) -> int:
    login = folder_login(options, addresses)
    cluster = cluster_flags(options)
    try:
        seen = await look(runtime, addresses, login)
    except Unavailable as error:
        if outage := await runtime.threads.run(_local_outage, login, addresses):
            health = unreachable(None, error.message, outage)
            if options.json:
                raise Unavailable(error.message, health.problems[0].message) from error
            print("\n".join(summary_lines(health, cluster)), flush=True)
            raise Unavailable("no metadata server answers", "") from error
        if options.dir and not options.meta and is_served_disk(options.dir):  # the disk has told the addresses
            raise Unavailable(error.message, START_SERVE) from error
        raise
    if seen.leader:
        await runtime.threads.run(logins.follow, best_view(seen.views))
    facts = await gather_facts(runtime, seen, login, replication=settings.chosen(REPLICATION))
    health = assess(facts)
    document = seen.document()
    messages = [problem.sentence_for(cluster) for problem in health.problems]
    document |= {"problems": messages} if options.check else await exposure(runtime, document, login)
    if options.json:
        print_json(document | {"health": health_document(health, cluster)})
    elif options.check:
        print("".join(f"{printable(message)}\n" for message in messages), end="")
    else:
        print(show(health, document, cluster, options.verbose))
    return 1 if options.check and messages else 0


def _flags(parser: Parser) -> None:
    parser.add_argument(
        "--check", action="store_true", help="for cron: print only the problems, and exit with 1 if there are any"
    )
    parser.add_argument(
        "-v", "--verbose", action="store_true", help="also show the disks' models and errors, the servers, and access"
    )


STATUS = Command(_status, _flags)
