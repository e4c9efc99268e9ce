"""Copies of the tree of small files to a spinning disk and to another server, and an import from such a server.

dfs has `dfs mirror` and `dfs import`.  The peers have rclone and mc.  The other server is a MinIO on the fast disk.
"""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.jobs.small import TREE, tree
from bench.jobs.trial import Trial, gets, names_in, read, require_copy, store
from bench.lab.disks import run
from bench.lab.spinning import SpinningDisk
from bench.s3.programs import alias
from bench.sides.minio import Minio
from bench.sides.serve import Dfs
from bench.sides.side import BUCKET, Side, installed

NEW_FILES = 0.01  # 20 files


@contextmanager
def other_server() -> Iterator[tuple[Side, dict[str, str]]]:
    """Run a MinIO.  Yields it, and the variables by which dfs finds it, and by which rclone and mc call it `other`."""
    with Minio([1], installed("minio")) as other:
        other.begin()
        keys = {"AWS_ACCESS_KEY_ID": other.keys[0], "AWS_SECRET_ACCESS_KEY": other.keys[1]}
        yield other, {"AWS_ENDPOINT_URL": other.url} | keys | alias("other", other)


def known_flags(side: Side, *flags: str) -> str:
    """Return those of these flags that this system's `dfs mirror run` has.  That of --before may lack some."""
    usage = side.run(*side.cluster.command("mirror", "run", "--help")) if isinstance(side, Dfs) else ""
    return " ".join(flag for flag in flags if flag in usage)


@contextmanager
def mirror(trial: Trial, name: str, is_again: bool, copy: Callable[[], object]) -> Iterator[dict[str, Path]]:
    """Prepare a round of a backup.  Yields the folders that the target must then have, by their prefix.

    :param is_again: the first round is made here, and a few files are added.  They are removed after the block.
    """
    side = trial.side
    folders = {"": tree(trial)}
    with side.quick_disks():
        if isinstance(side, Dfs):
            side.cluster.dfs("mirror", "add", name, TREE)
        if is_again:
            copy()
            folders["/new"] = trial.files.folder("small", NEW_FILES)
            store(side, f"{TREE}/new", folders["/new"])

    side.restart_cold()
    yield folders

    with side.quick_disks():
        if isinstance(side, Dfs):
            side.cluster.dfs("mirror", "rm", name)
        if is_again:
            trial.run(f"mc rm -r --force s3/{TREE}/new/")


def to_disk(trial: Trial, is_again: bool = False) -> None:
    flags = known_flags(trial.side, "--no-encrypt")
    with TemporaryDirectory() as root, ExitStack() as cleanup:
        usb = SpinningDisk(Path(root), "usb", cleanup, 32 << 30, sorts=trial.sorts)
        usb.set(seek=0, rate=0)
        (target := usb.path / "copy").mkdir()

        def copy() -> None:
            trial.run(f"rclone sync s3:{TREE} {target}", f"mirror run usb {target} --once {flags}")
            run("sync", "--file-system", usb.path)  # rclone does not sync

        with mirror(trial, "usb", is_again, copy) as folders:
            usb.drop_cache()
            usb.set()
            with trial.timed():
                copy()
        usb.set(seek=0, rate=0)
        for prefix, folder in folders.items():
            require_copy(folder, Path(f"{target}{prefix}"))


def to_server(trial: Trial, is_again: bool = False) -> None:
    flags = known_flags(trial.side, "--no-encrypt", "--no-history")
    target = f"{BUCKET}/copy"
    with other_server() as (other, variables):

        def copy() -> None:
            for_dfs = f"mirror run far s3://{target} --once {flags}"
            trial.run(f"rclone sync s3:{TREE} other:{target}", for_dfs, **variables)

        with mirror(trial, "far", is_again, copy) as folders, trial.timed():
            copy()
        for prefix, folder in folders.items():
            read(other, gets(other, f"{target}{prefix}", folder, names_in(folder)))


def move_in(trial: Trial) -> None:
    side = trial.side
    folder = trial.files.folder("small", trial.scale / 2)
    bucket = f"moved-{trial.turn}"
    if not isinstance(side, Dfs):
        trial.empty_bucket(bucket)

    with other_server() as (other, variables):
        other.wait_for("PUT", bucket)
        store(other, bucket, folder)
        by_mc = f"mc mirror --quiet other/{bucket} s3/{bucket}"
        trial.run_cold(by_mc, f"import {other.url} --bucket {bucket} --yes", **variables)
    with side.quick_disks():
        read(side, gets(side, bucket, folder, names_in(folder)))
