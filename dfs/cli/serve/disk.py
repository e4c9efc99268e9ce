"""`dfs disk add`: give the systemd service one more disk, or a new one in the place of a dead one."""

import argparse
import os

from dfs.cli.command import Action, Command, Parser
from dfs.cli.errors import UsageError
from dfs.cli.serve import unit
from dfs.cli.serve.command import change_service, check_folders
from dfs.runtime.interfaces import Runtime


async def add(options: argparse.Namespace, runtime: Runtime) -> int:
    paths = dict.fromkeys(map(os.path.abspath, options.names))
    change = unit.Change(tuple(unit.Argument(unit.DISK, path) for path in paths))
    return await change_service(change, runtime, options.json, is_existing=True, is_disk_add=True)


def _flags(parser: Parser) -> None:
    parser.take_names("[flags] FOLDER [FOLDER ...]", "example:\n  sudo dfs disk add /mnt/disk5")


def _check(options: argparse.Namespace) -> None:
    if not options.names:
        raise UsageError("name the folder of the new disk", "as in `sudo dfs disk add /mnt/disk5`")
    check_folders(options.names)
    for name in ("meta", "dir", "config"):
        if getattr(options, name):
            raise UsageError(
                f"`dfs disk add` takes no --{name}", "it changes the service of the machine that it runs on"
            )


DISK = (
    Action("add", "As root: have the service use this folder too. Its settings stay.", Command(add, _flags, _check)),
)
