"""`make demo`: a real `dfs serve` stores files, is killed, loses a disk, heals, and undoes a mistake.

The demo types the commands that an owner would type, and compares every byte after each blow.
"""

import filecmp
import json
import os
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import suppress
from ipaddress import IPv4Address
from pathlib import Path
from typing import Any

from dfs.runtime.disk_names import disk_of

DFS = (sys.executable, "-m", "dfs.cli.entry")
DISKS = ("disk1", "disk2", "disk3", "disk4")
FILES = {"film.mp4": (64 << 20) + 12345, "photo.jpg": 9 << 20, "note.txt": 1, "empty": 0}
QUICK = {"DFS_DEAD_AFTER": "5", "DFS_SUSPECT_AFTER": "2", "DFS_HEARTBEAT_INTERVAL": "0.5"}
TIMEOUT = 120.0  # seconds, for each command and each wait
POLL = 0.5  # seconds between two looks at the cluster


class DemoFailed(Exception):
    """The cluster did not do what the demo has promised."""


class Demo:
    """The demo, with a method for each chapter.  All that it writes is in ``folder``."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._began = time.monotonic()
        self._log = folder / "serve.log"
        self._server: subprocess.Popen[bytes] | None = None
        self._problems: set[str] = set()  # those that were shown
        # The user's own settings and logins might name a real cluster, or a real disk.
        others = {name: value for name, value in os.environ.items() if not name.startswith(("DFS_", "MINIO_"))}
        own = {"DFS_STATE": str(folder / "state"), "XDG_CONFIG_HOME": str(folder / "config")}
        self._environment = others | QUICK | own

    def run(self) -> None:
        """Play all chapters in order.  Raises DemoFailed."""
        self._start()
        self._store()
        self._kill()
        self._heal(self._lose_disk())
        self._undo()

    def stop(self) -> None:
        if self._server is not None:
            self._server.terminate()
            self._server.wait()  # `dfs serve` bounds its own stop

    def log(self) -> str:
        """Return what `dfs serve` has printed so far."""
        return self._log.read_text(errors="replace") if self._server else ""

    # ---- the chapters

    def _start(self) -> None:
        self._chapter("Start dfs on four folders, which stand in for disks. Its time-outs are shortened.")
        address = str(IPv4Address("127.64.0.0") + os.getpid())  # two demos would race for the ports of one address
        with socket.create_server((address, 0)) as probe:
            port = probe.getsockname()[1]
        argv = ["serve", "--any-folder", *DISKS]
        quiet = ["--name", "demo", "--address", address, "--gateway", str(port), "--https", "off"]
        _show(f"$ dfs {shlex.join(argv)} &")
        with self._log.open("wb") as log:
            self._server = subprocess.Popen(
                [*DFS, *argv, *quiet, "--json"], cwd=self._folder, env=self._environment, stdout=log, stderr=log
            )
        self._until(lambda: '"urls"' in self.log(), "`dfs serve` did not start")
        _show(f"S3 and the console are at http://{address}:{port}.")

    def _store(self) -> None:
        self._chapter("Store four files. Large ones are cut into shards, of which any two may be lost.")
        (self._folder / "album").mkdir()
        for name, size in FILES.items():
            (self._folder / "album" / name).write_bytes(os.urandom(size))
        self._type("put", "-r", "album")
        self._type("ls", "-l", "album/")

    def _kill(self) -> None:
        self._chapter("Kill all chunk servers and metadata servers at once. `dfs serve` starts them again.")
        assert self._server is not None
        storage = _child(self._server.pid, "storage")
        _show(f"$ kill -9 {storage}")
        os.kill(storage, signal.SIGKILL)
        self._fetch("after-the-kill")

    def _lose_disk(self) -> Path:
        leader = self._until(lambda: self._status()["leader"], "no metadata server leads")
        servers = self._status()["chunk_servers"]
        disk = Path(next(each["label"]["path"] for each in servers if each["name"] == disk_of(leader)))
        self._chapter(f"Destroy {disk.name}, which has a quarter of the shards and the leader of the metadata.")
        _show(f"$ mv {disk.name} broken && rm -r broken")
        shutil.rmtree(disk.rename(self._folder / "broken"))
        self._fetch("without-a-disk")
        self._watch(lambda status: any(each["state"] == "dead" for each in status["chunk_servers"]))
        return disk

    def _heal(self, disk: Path) -> None:
        self._chapter("Put an empty disk in its place. dfs fills it, without a restart or a command.")
        _show(f"$ mkdir {disk.name}")
        disk.mkdir()
        self._watch(lambda status: not status["health"]["problems"])
        self._type("fsck", "--deep")

    def _undo(self) -> None:
        self._chapter("Overwrite, rename and delete the files by mistake, and undo that.")
        self._type("snapshot", "create", "album/", "good")
        self._type("put", "--force", "album/note.txt", "--name", "album/film.mp4")
        self._type("mv", "album/photo.jpg", "album/photo.jpg.locked")
        self._type("rm", "album/note.txt", "album/empty")
        self._type("undo", "album/", "--to", "good", "--delete", "--yes")
        self._fetch("after-the-undo")

    # ---- their means

    def _chapter(self, text: str) -> None:
        print(f"\n[{time.monotonic() - self._began:3.0f} s] {text}", flush=True)

    def _dfs(self, *argv: str) -> str:
        """Run a command, and return its output.  Raises DemoFailed."""
        done = subprocess.run(
            [*DFS, *argv], cwd=self._folder, env=self._environment, capture_output=True, text=True, timeout=TIMEOUT
        )
        if done.returncode:
            raise DemoFailed(f"`dfs {shlex.join(argv)}` ended with {done.returncode}: {done.stdout}{done.stderr}")
        return done.stdout

    def _type(self, *argv: str) -> None:
        _show(f"$ dfs {shlex.join(argv)}")
        _show(self._dfs(*argv))

    def _status(self) -> Any:
        return json.loads(self._dfs("status", "--json"))

    def _fetch(self, folder: str) -> None:
        self._type("get", "-r", "album/", folder)
        same, _, _ = filecmp.cmpfiles(self._folder / "album", self._folder / folder, FILES, shallow=False)
        if wrong := FILES.keys() - same:
            raise DemoFailed(f"these files are missing or different: {', '.join(wrong)}")
        _show("Every byte is the same.")

    def _watch(self, is_over: Callable[[Any], bool]) -> None:
        """Show what `dfs status` newly says of disks, until ``is_over`` holds for the status."""

        def look() -> bool:
            status = self._status()
            for problem in status["health"]["problems"]:
                line = problem["summary"].replace(f"{self._folder}/", "")
                if problem["kind"] == "disk" and line not in self._problems:
                    self._problems.add(line)
                    _show(f"dfs status: {line}")
            return is_over(status)

        self._until(look, "`dfs status` did not change as expected")

    def _until[T](self, condition: Callable[[], T], failure: str) -> T:
        """Poll ``condition``, and return its first true result.  Raises DemoFailed after a timeout, or if `dfs serve`
        ends.
        """
        assert self._server is not None
        end = time.monotonic() + TIMEOUT
        while not (result := condition()):
            with suppress(subprocess.TimeoutExpired):
                raise DemoFailed(f"`dfs serve` ended with {self._server.wait(POLL)}")
            if time.monotonic() > end:
                raise DemoFailed(failure)
        return result


def _show(text: str) -> None:
    for line in text.splitlines():
        print(f"        {line}", flush=True)


def _child(parent: int, name: str) -> int:
    """The id of the child process that `ps` shows under this name.  Raises DemoFailed."""
    for stat in Path("/proc").glob("[0-9]*/stat"):
        with suppress(OSError):  # that process has ended, or is another user's
            own, _, rest = stat.read_bytes().rpartition(b")")
            if own.endswith(f"({name}".encode()) and int(rest.split()[1]) == parent:
                return int(stat.parent.name)
    raise DemoFailed(f"`dfs serve` has no process named {name}")


def main() -> int:
    """Run the demo in a temporary folder.  Returns 0 if every byte came back."""
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)  # clean up as after Ctrl-C
    folder = Path(tempfile.mkdtemp(prefix="dfs-demo-")).resolve()
    demo = Demo(folder)
    try:
        demo.run()
    except (DemoFailed, subprocess.TimeoutExpired) as failure:
        print(f"\nThe log of `dfs serve`:\n{demo.log()}\nTHE DEMO FAILED: {failure}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        return 130
    finally:
        demo.stop()
        if os.environ.get("DFS_DEMO_KEEP"):
            print(f"The demo's folder is kept: {folder}")
        else:
            shutil.rmtree(folder)
    print("\nAll bytes came back, and the demo has stopped its servers. Start your own: .venv/bin/dfs serve ./data")
    return 0


if __name__ == "__main__":
    sys.exit(main())
