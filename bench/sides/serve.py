"""`dfs serve` at its defaults."""

import compileall
import json
import os
import re
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import dfs
from bench.sides.side import Side
from dfs.runtime.options import NODE_MOVE_RATE
from dfs.serve.members import VOTERS
from dfs.test.harness import Process, require


class Dfs(Side):
    """Runs `dfs serve` for a comparison.  It obeys the DFS_ settings of this process, so that a setting can be
    tried.

    :ivar python: the interpreter that has this dfs.
    """

    name = "dfs"
    python = sys.executable

    def __init__(self, machines: Sequence[int], folder: str = "") -> None:
        super().__init__(machines, folder)
        self.cluster.dir = self.disks[0][0]
        self.cluster.command_timeout = 4 * 3600  # for jobs on millions of files
        self.cluster.environment |= {name: value for name, value in os.environ.items() if name.startswith("DFS_")}

    def use_spinning_disks(self, slowdown: int = 1, sorts: bool = True) -> None:
        """Also slows the default limit of repairs and conversions, so that it keeps its share of a disk."""
        super().use_spinning_disks(slowdown, sorts)
        if slowdown > 1:
            default = NODE_MOVE_RATE.parse(NODE_MOVE_RATE.default)
            self.cluster.environment.setdefault(NODE_MOVE_RATE.name, str(default // slowdown))

    def start(self, is_new: bool) -> None:
        if is_new:  # as an installation has it: a process that compiles its modules keeps several MiB more
            compileall.compile_dir(os.path.dirname(dfs.__file__), quiet=1, rx=re.compile("/test/|/simulation/"))
        self.launch(is_new)
        self.until(self.is_whole)

    def launch(self, is_new: bool = False) -> None:
        """Start all machines, without waiting for their servers."""
        for at in range(len(self.hosts)):
            join = ["--join", self.command("invite")["invitation"]] if is_new and at else []
            self.running.append(self.boot(at, *join))
            if is_new:
                self.cluster.serving(self.running[-1])
        if is_new:
            login = self.command("login", "--s3")
            self.keys = login["access_key_id"], login["secret_access_key"]

    def boot(self, machine: int, *flags: str) -> Process:
        identity = ["--address", self.hosts[machine], "--name", f"m{machine}"]
        return self.cluster.start(["--any-folder", *identity, *flags, *self.disks[machine]])

    def mount_command(self, folder: str) -> list[str]:
        return self.cluster.command("mount", folder, "--foreground", "--dir", self.cluster.dir)

    def remote_mount_command(self, folder: str) -> list[str]:
        return self.cluster.command("mount", folder, "--foreground", "--meta", self.cluster.meta_addresses())

    def files_read_at_start(self) -> list[Path]:
        """Also returns the segments, which a start may read and close again."""
        segments = [path for own in self.disks for disk in own for path in Path(disk).glob("*/segments/*.seg")]
        return [*super().files_read_at_start(), *segments]

    def settle(self) -> None:
        if obstacle := self.command("redundancy", "--wait")["obstacle"]:
            raise RuntimeError(f"dfs cannot code its files: {obstacle}")

    def is_whole(self) -> bool:
        """Whether all disks are alive, and the metadata members vote and are on different machines where possible."""
        status = self.cluster.status()
        voters = [
            each["address"].rpartition(":")[0] for each in status["meta"] if each["role"] in ("leader", "follower")
        ]
        is_spread = len(voters) == len(status["meta"]) == VOTERS and len(set(voters)) == len(self.hosts)
        return is_spread and sum(each["state"] == "alive" for each in status["chunk_servers"]) == sum(
            map(len, self.disks)
        )

    def command(self, *argv: str) -> Any:
        """Run a `dfs` command with --json, and return the parsed output; a list if that has several lines."""
        lines = self.cluster.dfs(*argv, "--json", data=b"").splitlines()
        return json.loads(lines[0]) if len(lines) == 1 else [json.loads(line) for line in lines]


class OtherDfs(Dfs):
    """Runs another installation of dfs, to compare a change with."""

    name = "before"

    def __init__(self, machines: Sequence[int], program: str) -> None:
        super().__init__(machines)
        self.cluster.dfs_program = [program]
        self.python = str(Path(program).resolve().with_name("python"))


class EncryptedDfs(Dfs):
    name = "dfs, disk key"

    def begin(self) -> None:
        self.run(*self.cluster.command("disk-key", "create", "disk.key"))
        self.cluster.environment["DFS_DISK_KEY_FILE"] = f"{self.cluster.folder}/disk.key"
        super().begin()
        disks = self.command("status")["chunk_servers"]
        require(all(each["disk"]["encrypted"] for each in disks), "a disk is not encrypted")
