"""How long a system takes to heal a replaced disk that had small files.  The time until it begins is not counted."""

import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from bench.jobs.small import TREE, tree
from bench.jobs.trial import Trial, gets, names_in, read
from bench.sides.seaweedfs import SeaweedFS
from bench.sides.serve import Dfs
from bench.sides.side import Side
from dfs.client import blocking, logins
from dfs.test.harness import require, wait

PATIENCE = 3000.0


def heal(trial: Trial) -> None:
    """Each round empties another disk, because the last one may have got less back than it had.  The first disk is
    spared, because it has the only copy of SeaweedFS's names."""
    side = trial.side
    folder = tree(trial)
    names = names_in(folder)
    others = side.disks[0][1:]
    disk = others[-trial.turn % len(others)]

    if isinstance(side, Dfs):
        _heal_dfs(trial, side, disk)
    elif isinstance(side, SeaweedFS):
        _heal_seaweedfs(trial, side, disk)
    else:
        _heal_minio(trial, disk, len(names))

    with side.quick_disks():
        side.settle()
        read(side, gets(side, TREE, folder, names))


def _replace(side: Side, disk: str) -> None:
    side.empty_disk(disk)
    with side.quick_disks():
        side.halt()
    side.launch()


def _until(side: Side, condition: Callable[[], object]) -> None:
    wait(condition, f"the heal of {side.name}", PATIENCE, 0.1, side.logs)


def _heal_dfs(trial: Trial, side: Dfs, disk: str) -> None:
    addresses = side.cluster.meta_addresses()
    (saved,) = Path(side.cluster.folder, ".config/dfs/logins").glob("*.login")
    _replace(side, disk)
    launched = time.monotonic()
    # The command would take a core, and answer late.
    with blocking.connect(addresses, login=logins.read(str(saved))) as client:

        def debt() -> int:
            return int(client.monitor.status()["debt"]["chunks"])

        _until(side, debt)
        print(
            f"{side.name} heals {debt()} chunks, {time.monotonic() - launched:.0f} s after its start", file=sys.stderr
        )
        with trial.timed():
            _until(side, lambda: not debt())


def _heal_minio(trial: Trial, disk: str, count: int) -> None:
    def healed() -> int:
        return len(list(Path(disk, TREE).glob("*/*")))

    _replace(trial.side, disk)
    _until(trial.side, healed)
    with trial.timed():
        _until(trial.side, lambda: healed() >= count)


def _heal_seaweedfs(trial: Trial, side: SeaweedFS, disk: str) -> None:
    """SeaweedFS heals when it is told to, and copies whole volumes.  Its command spends most of its time in fixed
    waits, so the files of the volumes tell when the heal begins and ends."""

    def is_copying() -> bool:
        return any(any(Path(each).glob("*.note")) for each in side.disks[0])  # it lies beside an unfinished copy

    copies = side.copies_of_volumes(TREE)
    _replace(side, disk)
    left = side.copies_of_volumes(TREE)
    with ThreadPoolExecutor(1) as pool:
        command = pool.submit(side.shell, "lock", "volume.fix.replication -apply", "unlock")
        _until(side, lambda: command.done() or is_copying() or side.copies_of_volumes(TREE) > left)
        with trial.timed():
            _until(side, lambda: command.done() or (side.copies_of_volumes(TREE) >= copies and not is_copying()))
    output = command.result()
    require(side.copies_of_volumes(TREE) >= copies, f"SeaweedFS has not healed: {output}")
