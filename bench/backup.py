"""Encrypted backups of `dfs serve` beside restic, which backs up a local copy of the same files.

Both write to a folder on the fast disk.  dfs has one disk, and runs the backup as its service does.  A first backup is
timed from the command that adds it until it is current, and a later round in the running process.  Every restore into
a folder is compared with the files.  It needs restic on the PATH, and FUSE for the group `sent`.
"""

import argparse
import filecmp
import os
import shutil
import signal
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory, gettempdir

from bench.rounds import alternate, parse, table
from bench.s3.programs import Files
from bench.sides.serve import Dfs, OtherDfs
from bench.sides.side import installed
from dfs.client import blocking, logins
from dfs.client.sync.test.services import AMAZON, StandIn
from dfs.test.harness import pause, require

MIB = 1 << 20
BUCKET = "files"
CHANGES = 20
TIMEOUT = 4 * 3600
RATIOS = [("restic", Dfs.name), (OtherDfs.name, Dfs.name)]


def seconds_of(work: Callable[[], object]) -> float:
    subprocess.run(["sync", "--file-system", gettempdir()], check=True)
    began = time.monotonic()
    work()
    return time.monotonic() - began


def require_equal(source: Path, copy: Path) -> None:
    for path in source.rglob("*"):
        same = copy / path.relative_to(source)
        require(path.is_dir() or (same.is_file() and filecmp.cmp(path, same, shallow=False)), f"{same} is not restored")


def tiny_files(folder: Path, count: int, in_folder: int) -> Path:
    """Make files of 100 to 2,000 bytes."""
    draw = Random(count)
    for number in range(count):
        if number % in_folder == 0:
            (inner := folder / f"{number // in_folder:05}").mkdir(parents=True)
        (inner / f"{number:07}").write_bytes(draw.randbytes(draw.randrange(100, 2000)))
    return folder


class Restic:
    name = "restic"

    def __init__(self, source: Path, folder: Path) -> None:
        self._source = source
        self._folder = folder

    def _run(self, *words: str) -> None:
        places = {"RESTIC_REPOSITORY": f"{self._folder}/target", "RESTIC_CACHE_DIR": f"{self._folder}/cache"}
        environment = places | {"RESTIC_PASSWORD": "bench"}
        subprocess.run([installed("restic"), "-q", *words], cwd=self._source, env=environment, check=True)

    def first(self) -> None:
        self._run("init")
        self.again()

    def again(self) -> None:
        self._run("backup", ".")

    def change(self, names: Sequence[str]) -> None:
        for name in names:
            (self._source / name).write_bytes(os.urandom(1000))

    def restore(self, folder: Path) -> None:
        self._run("restore", "latest", "--target", str(folder))

    def remove(self) -> None:
        shutil.rmtree(self._folder)


class Served:
    """A `dfs serve` that holds the files, and its backup."""

    def __init__(self, side: Dfs, client: blocking.BlockingClient) -> None:
        self.name = side.name
        self.side = side
        self.client = client
        self.target = Path(side.path("usb"), "backup")
        self._key = ["--backup-key", f"{side.cluster.folder}/backup.key"]

    def first(self, *target: str) -> None:
        words = [
            "mirror",
            "add",
            "m",
            "--all",
            "--interval",
            "0.1s",
            *self._key,
            *(target or ("--to", str(self.target))),
        ]
        self.side.cluster.dfs(*words, data=b"secret")
        self._wait()

    def again(self) -> None:
        """Let the backup go on that :meth:`hold` has stopped, and wait for its round."""
        os.kill(self._process(), signal.SIGCONT)
        self._wait()

    def hold(self) -> None:
        """Stop the process of the backup, so that one round gets all the next changes."""
        os.kill(self._process(), signal.SIGSTOP)

    def _process(self) -> int:
        return self.side.running[0].pid_of("mirrors")

    def _wait(self) -> None:
        began = time.monotonic()
        while (mirror := self.client.mirrors.list()[0]).state != "current":
            waited = time.monotonic() - began
            require(not mirror.problem and waited < TIMEOUT, f"the backup does not end: {mirror.problem}")
            pause(max(0.01, waited / 100))

    def change(self, names: Sequence[str]) -> None:
        self.hold()
        for name in names:
            self.client.upload(os.urandom(1000), f"{BUCKET}/{name}", replace=True)

    def restore(self, folder: Path | str) -> None:
        self.side.cluster.dfs("mirror", "restore", f"{self.target}/{BUCKET}", str(folder), *self._key)

    def remove(self) -> None:
        self.client.mirrors.remove("m")
        self.side.until(lambda: "mirrors" not in self.side.running[0].family().values())
        shutil.rmtree(self.target)

    def peak_memory(self) -> float:
        """The most MiB that the process of the backup has had."""
        status = Path(f"/proc/{self._process()}/status").read_text()
        return int(status.split("VmHWM:")[1].split()[0]) / 1024


@contextmanager
def serving(side: Dfs, source: Path) -> Iterator[Served]:
    with side:
        side.launch(is_new=True)
        side.cluster.dfs("put", "-r", str(source), "--name", BUCKET)
        (saved,) = Path(side.cluster.folder, ".config/dfs/logins").glob("*.login")
        with blocking.connect(side.cluster.meta_addresses(), login=logins.read(str(saved)), patience=300) as client:
            yield Served(side, client)


class Comparison:
    """The groups of rows.  Each method returns its tables."""

    def __init__(self, root: Path, options: argparse.Namespace) -> None:
        self._root = root
        self._options = options
        self._sides: list[Callable[[], Dfs]] = [lambda: Dfs([1])]
        if options.before:
            self._sides.append(lambda: OtherDfs([1], options.before))

    @contextmanager
    def _systems(self, source: Path) -> Iterator[list[Served | Restic]]:
        with ExitStack() as stack:
            served = [stack.enter_context(serving(side(), source)) for side in self._sides]
            yield [*served, Restic(source, self._root / "restic")]

    def _compare(self, systems: Sequence[Served | Restic], measure: Callable[..., dict[str, float]]) -> str:
        columns = {each.name: partial(measure, each) for each in systems}
        return table("seconds", alternate(columns, self._options.rounds, 1, warms_up=False), RATIOS)

    def _first_and_restore(self, source: Path, what: str) -> str:
        def measure(system: Served | Restic, turn: int, _scale: float) -> dict[str, float]:
            figures = {f"a first backup of {what}": seconds_of(system.first)}
            figures["restore them into a folder"] = seconds_of(partial(system.restore, back := self._root / "back"))
            require_equal(source, back)
            shutil.rmtree(back)
            system.remove()
            return figures

        def into_cluster(system: Served, turn: int, _scale: float) -> dict[str, float]:
            return {"restore them into the cluster": seconds_of(partial(system.restore, f"dfs:back-{turn}"))}

        with self._systems(source) as systems:
            tables = [self._compare(systems, measure)]
            served = [each for each in systems if isinstance(each, Served)]
            for each in served:
                each.first()
                each.client.mirrors.remove("m")
            return "\n\n".join([*tables, self._compare(served, into_cluster)])

    def small(self) -> str:
        scale = 5 * self._options.scale
        return self._first_and_restore(Files(self._root).folder("small", scale), f"{2000 * scale:,.0f} small files")

    def large(self) -> str:
        scale = 2 * self._options.scale
        return self._first_and_restore(Files(self._root).folder("large", scale), f"{512 * scale:,.0f} MiB")

    def round(self) -> str:
        count = int(200_000 * self._options.scale)
        source = tiny_files(self._root / "tiny", count, 100)

        def measure(system: Served | Restic, turn: int, _scale: float) -> dict[str, float]:
            system.change([f"{each // 100:05}/{each:07}" for each in Random(turn).sample(range(count), CHANGES)])
            return {f"a round after {CHANGES} changes among {count:,} files": seconds_of(system.again)}

        with self._systems(source) as systems:
            for each in systems:
                each.first()
            return self._compare(systems, measure)

    def sent(self) -> str:
        source = Files(self._root).folder("large", self._options.scale / 2)
        with serving(Dfs([1]), source) as served:
            bucket = served.side.mount("mount") / BUCKET
            served.first()

            def edit() -> None:
                with (bucket / "0/0").open("r+b") as file:
                    file.seek(file.seek(0, os.SEEK_END) // 3)
                    file.write(os.urandom(4096))

            changes: dict[str, Callable[[], object]] = {
                "an edit of 4 KiB in a large file": edit,
                "a `chmod` of that file": lambda: (bucket / "0/0").chmod(0o600),
                "a move of its folder": lambda: (bucket / "0").rename(bucket / "moved"),
            }
            figures = {}
            for label, change in changes.items():
                before = _size_of(served.target)
                served.hold()
                change()
                served.again()
                figures[label] = {served.name: [(_size_of(served.target) - before) / 1024]}
        return table("KiB added to the backup", figures)

    def requests(self) -> str:
        scale = 5 * self._options.scale
        with serving(Dfs([1]), Files(self._root).folder("small", scale)) as served, ExitStack() as stack:
            service = StandIn(AMAZON)
            stack.callback(service.stop)
            served.first("--to", "s3://backup", "--endpoint-url", service.url, "--access-key", "key")
            label = f"adding a backup, and its first round of {2000 * scale:,.0f} small files"
            return table("requests to S3", {label: {served.name: [len(service.seen)]}})

    def memory(self) -> str:
        count = int(1_000_000 * self._options.scale)
        with serving(Dfs([1]), tiny_files(self._root / "flat", count, count)) as served:
            served.first()
            served.change([f"00000/{each:07}" for each in Random(1).sample(range(count), CHANGES)])
            served.again()
            label = f"a first backup and a round, of {count:,} files in one folder"
            return table("peak memory, MiB", {label: {served.name: [served.peak_memory()]}})


def _size_of(folder: Path) -> int:
    return sum(path.stat().st_size for path in folder.rglob("*") if path.parent.name != "locks" and path.is_file())


GROUPS = ("small", "large", "round", "sent", "requests", "memory")


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.backup", description=__doc__)
    parser.add_argument("--rows", nargs="+", choices=GROUPS, default=GROUPS, help="these groups of rows")
    parser.add_argument("--before", metavar="PATH/TO/dfs", type=installed, help="a further column for another dfs")
    options = parse(parser)
    installed("restic")
    for group in options.rows:
        with TemporaryDirectory() as root:
            print(getattr(Comparison(Path(root), options), group)(), end="\n\n", flush=True)


if __name__ == "__main__":
    main()
