"""`dfs versions`, which shows all that is kept of one name, and `dfs versioning`."""

import argparse

from dfs.cli import flags
from dfs.cli.command import Command, Parser
from dfs.cli.errors import UsageError
from dfs.cli.files.find import is_folder
from dfs.cli.files.names import line
from dfs.cli.history import shared
from dfs.cli.history.shared import lock_document, lock_text, report
from dfs.cli.output import print_json, printable, table
from dfs.cli.output import show_time as utc_time
from dfs.client.api import Client
from dfs.client.errors import FileNotFound
from dfs.client.folders import under
from dfs.client.past.history import KeptVersion
from dfs.client.past.times import show_time
from dfs.protocol.messages.folders import Versioning, top_folder
from dfs.runtime.units import format_size

COLUMNS = "{:<16}  {:>10}  {:<25}  {}"
STATES = {
    Versioning.OFF: "off",
    Versioning.ENABLED: "enabled: replaced and deleted files stay until their versions are erased",
    Versioning.SUSPENDED: "suspended: the versions stay, but no new ones are made",
}


def _show(entries: list[KeptVersion], as_json: bool) -> None:
    rows: list[tuple[str, ...]] = [("file id", "version id", "size", "from", "until", "lock")]
    for each in entries:
        since_ms = each.since_ms
        until_ms = each.until_ms
        info = each.info
        number = each.version_id
        version = None if number is None else str(number or "null")
        if as_json:
            file = {"file_id": info and info.file_id, "size": info and info.size, "delete_marker": info is None}
            times = {"from": utc_time(since_ms), "until": until_ms and utc_time(until_ms)}
            print_json({**file, "version_id": version, **times, "lock": lock_document(info.lock if info else None)})
        elif info is None:
            rows.append(("-", version or "-", "deleted", show_time(since_ms), "-", ""))
        else:
            span = show_time(since_ms), show_time(until_ms) if until_ms else "now"
            rows.append((str(info.file_id), version or "-", format_size(info.size), *span, lock_text(info.lock)))
    if not as_json:
        print(table(rows))


async def _show_folder(client: Client, options: argparse.Namespace) -> bool:
    """Print the S3 versions in a folder as they come.  Returns whether there were any."""
    folder = under(options.name)
    is_shown = False
    if not (await client.folders.info(top_folder(folder))).settings.versioning:
        return False
    async for each in client.versions.list(folder):
        info = each.info
        number = str(each.version_id or "null")
        if options.json:
            file = {"file_id": info and info.file_id, "size": info and info.size, "delete_marker": info is None}
            rest = {"from": utc_time(each.changed_ms), "lock": lock_document(info.lock if info else None)}
            print_json({"name": each.name, **file, "version_id": number, "latest": each.is_latest, **rest})
        else:
            if not is_shown:
                print(COLUMNS.format("version id", "size", "from", "name"))
            size, lock = (format_size(info.size), lock_text(info.lock)) if info else ("deleted", "")
            name = printable(each.name) + (f"  ({lock})" if lock else "")
            print(COLUMNS.format(number, size, show_time(each.changed_ms), name))
        is_shown = True
    return is_shown


async def versions(client: Client, options: argparse.Namespace) -> int:
    """`dfs versions`: list the older versions of a name, or restore or erase one."""
    name = options.name
    if options.erase is not None:
        shown = str(options.erase or "null")
        await client.versions.erase(name, options.erase, bypass=options.bypass)
        return report(options, f"erased version {shown} of {printable(name)}", name=name, version_id=shown)
    entries = await client.history.versions(name)
    if options.restore is None and (name.endswith("/") or not entries) and await _show_folder(client, options):
        return 0
    if not entries:
        if await is_folder(client, name):
            raise FileNotFound(f"{name!r} is a folder", f"{line('diff', name, '--from', '1d')} shows its changes")
        raise FileNotFound(f"no file named {name!r} is there or kept", "`dfs history show` tells what is kept")
    if options.restore is None:
        _show(entries, options.json)
        return 0
    if not any(each.info and each.until_ms and each.info.file_id == options.restore for each in entries):
        hint = f"take one from the first column of {line('versions', name)}"
        raise FileNotFound(f"{name!r} has no older file with the file id {options.restore}", hint)
    info = await client.restore(options.restore, options.to or "", replace=not options.to)
    return report(options, f"restored {printable(info.name)}", name=info.name, file_id=info.file_id)


async def versioning(client: Client, options: argparse.Namespace) -> int:
    """`dfs versioning`: show, enable or suspend the S3 versioning of a bucket."""
    folder = options.folder
    state = (await shared.known_folder(client, folder)).settings.versioning
    if options.enable or options.suspend or (options.off and state is Versioning.ENABLED):
        await (client.versions.enable if options.enable else client.versions.suspend)(folder)
        state = Versioning.ENABLED if options.enable else Versioning.SUSPENDED
    message = f"versioning of {printable(folder)} is {STATES[state]}"
    return report(options, message, folder=folder, versioning=state.name.lower())


def _versions_flags(parser: Parser) -> None:
    parser.add_argument("name", type=flags.prefix, help="a file, which may have been deleted, or a versioned folder")
    change = parser.add_mutually_exclusive_group()
    change.add_argument("--restore", type=flags.file_id, metavar="FILE_ID", help="give this older file the name again")
    change.add_argument(
        "--erase", type=shared.version_id, metavar="VERSION_ID", help="remove this S3 version or delete marker"
    )
    parser.add_argument("--to", metavar="NAME", help="with --restore, give it this name and leave the present file")
    shared.bypass_flag(parser)


def _check_versions(options: argparse.Namespace) -> None:
    if options.to is not None and options.restore is None:
        raise UsageError("--to works only with --restore", "")
    if options.bypass and options.erase is None:
        raise UsageError("--bypass works only with --erase", "")


def _versioning_flags(parser: Parser) -> None:
    shared.folder_flag(parser)
    change = parser.add_mutually_exclusive_group()
    change.add_argument("--enable", action="store_true", help="keep every replaced and deleted file as a version")
    change.add_argument("--suspend", action="store_true", help="keep the versions, but make no new ones")
    change.add_argument("--off", action="store_true", help="suspend it if it is enabled")


VERSIONS = Command(versions, _versions_flags, check=_check_versions)
VERSIONING = Command(versioning, _versioning_flags)
