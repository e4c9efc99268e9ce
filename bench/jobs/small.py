"""Jobs on a tree of small files.  Those that only read share one bucket, which is filled once."""

import os
import sys
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

from bench.jobs.trial import Trial, gets, names_in, read, require_copy, store
from bench.lab.disks import run
from bench.s3.programs import environment_of, run_client
from bench.sides.serve import Dfs
from dfs.test.harness import require

TREE = "tree"
SAMPLE = 200  # files that are read one at a time
MOUNTED_FOLDERS = 4  # of 100 files each
WRITTEN_BY_PYTHON = 0.025  # 50 files


def tree(trial: Trial) -> Path:
    """Return the folder that the bucket TREE holds."""
    return trial.stored(TREE, "small", trial.scale)


def list_all(trial: Trial, for_dfs: str = "") -> None:
    names = names_in(tree(trial))
    lines = trial.run_cold(f"mc ls -r s3/{TREE}", for_dfs).splitlines()
    listed = {word.removeprefix(f"{TREE}/") for line in lines for word in line.split()}
    require(listed >= set(names), f"the listing of {trial.side.name} lacks files")


def dfs_ls(trial: Trial) -> None:
    list_all(trial, f"ls -r {TREE}")


def dfs_du(trial: Trial) -> None:
    tree(trial)
    trial.run_cold(f"mc du s3/{TREE}", f"du {TREE}")


def sync(trial: Trial) -> None:
    """With --immutable rclone fails if it takes a file for changed."""
    trial.run_cold(f"rclone sync --immutable {tree(trial)} s3:{TREE}")


def dfs_sync(trial: Trial) -> None:
    """The bucket is filled by the same command, so that it has the times as that command stores them."""
    folder = trial.files.folder("small", trial.scale)
    commands = f"mc mirror --quiet {folder} s3/synced", f"sync {folder} dfs:synced"
    trial.fill("synced", lambda: trial.run(*commands))
    trial.run_cold(*commands)


def in_order(trial: Trial) -> None:
    _get(trial, names_in(tree(trial))[:SAMPLE])


def at_random(trial: Trial) -> None:
    names = names_in(tree(trial))
    _get(trial, Random(1).sample(names, min(SAMPLE, len(names))))


def _get(trial: Trial, names: list[str]) -> None:
    requests = gets(trial.side, TREE, tree(trial), names)
    trial.side.restart_cold()
    with trial.timed():
        read(trial.side, requests)


def get_tree(trial: Trial) -> None:
    folder = tree(trial)
    with TemporaryDirectory() as back:
        trial.run_cold(f"rclone copy s3:{TREE} {back}")
        require_copy(folder, Path(back))


def dfs_get(trial: Trial) -> None:
    folder = tree(trial)
    with TemporaryDirectory() as back:
        trial.run_cold(f"mc cp --quiet -r s3/{TREE}/ {back}/copy/", f"get -r {TREE} {back}/copy")
        require_copy(folder, Path(back, "copy"))


def mount_tar(trial: Trial) -> None:
    """Archive some folders from `dfs mount`, or from `rclone mount`."""
    side = trial.side
    folder = tree(trial)
    tops = sorted(os.listdir(folder))[:MOUNTED_FOLDERS]
    place = side.path("mounted")
    side.restart_cold()

    if isinstance(side, Dfs):
        mount = side.cluster.spawn_logged("mount", side.mount_command(place))
    else:
        mount = side.cluster.spawn_logged("mount", ["rclone", "mount", "s3:", place], env=environment_of(side))
    with TemporaryDirectory() as back:
        try:
            side.until(lambda: os.path.ismount(place))
            with trial.timed():
                run("tar", "-cf", f"{back}/tar", "-C", f"{place}/{TREE}", *tops)
        finally:
            side.succeeds("umount", "--lazy", place)
            mount.stop()
        run("tar", "-xf", f"{back}/tar", "-C", back)
        for top in tops:
            run("diff", "--recursive", "--brief", folder / top, Path(back, top))


def python_read(trial: Trial) -> None:
    _python(trial, "read", TREE, tree(trial), SAMPLE)


def fsspec_cat(trial: Trial) -> None:
    _python(trial, "cat", TREE, tree(trial), 2 * SAMPLE)


def python_write(trial: Trial) -> None:
    _python(trial, "write", trial.empty_bucket("python"), trial.files.folder("small", WRITTEN_BY_PYTHON), SAMPLE)


def _python(trial: Trial, work: str, prefix: str, folder: Path, count: int) -> None:
    """Run library.py on the first files of a folder.  The figure is its own, which leaves out its imports."""
    side = trial.side
    if isinstance(side, Dfs):
        python, server = side.python, side.cluster.meta_addresses()
    else:
        python, server = sys.executable, side.url
    program = [python, "-P", str(Path(__file__).with_name("library.py"))]

    side.restart_cold()
    with trial.timed():
        output = run_client(side, [*program, work, server, prefix, str(folder), *names_in(folder)[:count]])
    trial.cost.seconds = float(output)


def dfs_put(trial: Trial) -> None:
    folder = trial.files.folder("small", trial.scale / 2)
    prefix = trial.empty_bucket("written")
    trial.run_cold(f"mc cp --quiet -r {folder}/ s3/{prefix}/", f"put -r {folder} {prefix}")


def delete(trial: Trial, by_dfs: bool = False) -> None:
    prefix = trial.empty_bucket("deleted")
    with trial.side.quick_disks():
        store(trial.side, prefix, trial.files.folder("small", trial.scale))
        trial.side.settle()
    trial.run_cold(f"mc rm -r --force s3/{prefix}/", f"rm -r {prefix}" if by_dfs else "")
    with trial.side.quick_disks():
        require(not trial.run(f"rclone lsf -R --files-only s3:{prefix}/"), f"{trial.side.name} has kept files")


def dfs_rm(trial: Trial) -> None:
    delete(trial, by_dfs=True)
