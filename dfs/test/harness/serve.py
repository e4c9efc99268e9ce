"""Machines of `dfs serve`, on loopback or behind a command that enters a network namespace."""

import json
import os
import signal
from collections.abc import Sequence
from functools import cached_property
from random import Random
from typing import Any, cast

lazy import boto3
lazy from botocore.config import Config

from dfs.test.harness.cluster import Cluster
from dfs.test.harness.processes import Process, is_running, require


class ServeCluster(Cluster):
    """Each cluster has addresses of its own in 127.0.0.0/8, so the usual ports are free."""

    @cached_property
    def network(self) -> str:
        draw = Random()
        return f"127.{draw.randrange(1, 255)}.{draw.randrange(256)}"

    @cached_property
    def served(self) -> list[Process]:
        """Each `dfs serve` that was started, also those that have ended."""
        return []

    def address(self, host: int) -> str:
        return f"{self.network}.{host}"

    def disks(self, *names: str) -> list[str]:
        return [os.path.join(self.folder, name) for name in names]

    def start(self, words: Sequence[str], before: Sequence[str] = (), **changes: str) -> Process:
        """Start `dfs serve` with these words.

        :param before: a command that runs it, such as `nsenter`.  With `env` it gets an interpreter of its own.
        """
        name, command = f"serve-{len(self.served)}", [*before, *self.command("serve", *words)]
        self.served.append(self.spawn_logged(name, command, env={**self.environment, **changes}))
        # Its hosts would outlive it for an orderly stop, and write to the folder while that is being removed.
        self.at_end(self.served[-1].signal, signal.SIGKILL)
        return self.served[-1]

    def serving(self, served: Process) -> Process:
        """Wait for its first message."""
        self.until(lambda: "Files have" in served.out or served.process.poll() is not None, "the first message")
        require(served.process.poll() is None, f"dfs serve has ended: {served.errors}")
        return served

    def serve(self, host: int, disks: Sequence[str], *flags: str, **changes: str) -> Process:
        """Serve plain folders as disks, and wait until that works."""
        self.dir = disks[0]
        words = ["--address", self.address(host), "--name", f"m{host}", "--any-folder", *flags, *disks]
        return self.serving(self.start(words, **changes))

    def serve_new(self, disks: int = 1, *flags: str, **settings: str) -> Process:
        """Serve so many new disks on one machine, whose gateway is at ``gateway_url``."""
        self.environment.update(settings)
        return self.serve(1, self.disks(*(f"disk{number}" for number in range(1, disks + 1))), *flags)

    @property
    def gateway_url(self) -> str:
        """Of the first machine."""
        return f"http://{self.address(1)}:9000"

    def unplug(self, *disks: str) -> None:
        """Take the folders away from under their servers.  Commands go on with a disk that stays, if there is one."""
        for disk in disks:
            os.rename(disk, f"{disk}-unplugged")
        if self.dir in disks:
            words = cast("list[str]", self.served[-1].process.args)
            self.dir = next((word for word in words if os.path.exists(f"{word}/disk.json")), self.dir)

    def plug_in(self, *disks: str) -> None:
        for disk in disks:
            os.rename(f"{disk}-unplugged", disk)

    def power_on(self, served: Process) -> Process:
        """Repeat the command of a `dfs serve` that has ended, and wait until it serves."""
        words = cast("list[str]", served.process.args)
        return self.serving(self.start(words[words.index("serve") + 1 :]))

    def power_off(self, served: Process) -> None:
        """SIGKILL to `dfs serve` alone ends all its servers."""
        family = served.family()
        served.process.kill()
        served.process.wait()
        self.until(lambda: not any(map(is_running, family)), "the end of all servers")

    def status(self) -> dict[str, Any]:
        """The status, or an empty one while no member answers."""
        done = self.run_dfs("status", "--json", "--dir", self.dir)
        return json.loads(done.stdout) if done.returncode == 0 else {"meta": [], "chunk_servers": [], "leader": None}

    def meta_addresses(self) -> str:
        return ",".join(member["address"] for member in self.status()["meta"])

    def seats(self) -> list[str]:
        """The disks of the members, if all of them vote and answer."""
        members = self.status()["meta"]
        is_whole = all(member["role"] in ("leader", "follower") for member in members)
        return sorted(member["name"].rpartition(".")[0] for member in members) if is_whole else []

    def disk_names(self) -> list[str]:
        return [server["name"] for server in self.status()["chunk_servers"]]

    def admin_keys(self) -> tuple[str, str]:
        """Admin's access key and secret."""
        login = self.document("login", "--s3", data=b"")
        return login["access_key_id"], login["secret_access_key"]

    def s3(self, url: str, keys: dict[str, str] | None = None, send_timeout: float = 2, **options: Any) -> Any:
        """:param send_timeout: botocore uses it for connecting and for each send."""
        keys = keys or self.document("login", "--s3", data=b"")
        return boto3.session.Session().client(
            "s3",
            endpoint_url=url,
            aws_access_key_id=keys["access_key_id"],
            aws_secret_access_key=keys["secret_access_key"],
            region_name="us-east-1",
            config=Config(retries={"max_attempts": 0}, connect_timeout=send_timeout, read_timeout=40, proxies={}),
            **options,
        )

    def situation(self) -> str:
        return "\n".join([super().situation(), *(served.errors for served in self.served)])
