"""CPU seconds of the client and all servers for one file up and down: as a guest of an open cluster, with a login on
loopback, and encrypted.  Three clusters take turns; ratios are of the same round.  ``python -m bench.encryption``"""

from __future__ import annotations

import argparse
import os
import tempfile
from contextlib import ExitStack
from statistics import median

from bench.local import LocalCluster, warm
from dfs.client import logins

WAYS = {"open": {"DFS_PROTECT": "off"}, "loopback": {}, "encrypted": {"DFS_ENCRYPT": "always"}}


def cpu_of(cluster: LocalCluster, *words: str) -> float:
    servers = cluster.cpu_meter()
    before = servers()
    return cluster.start(*words).end()[1].cpu + servers() - before


def one_round(cluster: LocalCluster, path: str) -> dict[str, float]:
    warm(3 * os.path.getsize(path))
    up = cpu_of(cluster, "upload", "--file", path, "--name", "file")
    down = cpu_of(cluster, "download", "--name", "file", "--out", f"{path}.copy")
    os.unlink(f"{path}.copy")
    cluster.dfs("delete", "--name", "file")
    return {"up": up, "down": down}


def forget_login(cluster: LocalCluster) -> None:
    path = os.path.join(cluster.dir, logins.ADMIN_FILE)
    if (admin := logins.read(path)) is not None:
        os.unlink(path)
        os.unlink(logins.path_of(admin.cluster))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--size", type=int, default=1024, help="MiB")
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args()
    with ExitStack() as stack:
        file = stack.enter_context(tempfile.NamedTemporaryFile(prefix="dfs-bench-", buffering=0))
        file.writelines(os.urandom(1 << 20) for _ in range(options.size))
        shared = {"DFS_SHORT_CIRCUIT": "off", "DFS_QUARANTINE": "0", "DFS_ENCRYPT": "auto"}
        clusters = {way: stack.enter_context(LocalCluster(1, 3, shared | WAYS[way])) for way in WAYS}
        forget_login(clusters["open"])
        rounds = [{way: one_round(clusters[way], file.name) for way in WAYS} for _ in range(options.rounds)]
    for direction in ("up", "down"):
        for way in WAYS:
            seconds = median(each[way][direction] for each in rounds) * 1024 / options.size
            ratios = [each[way][direction] / each["open"][direction] for each in rounds]
            spread = f"{median(ratios):.2f} of open ({min(ratios):.2f} to {max(ratios):.2f})"
            print(f"{direction:4} {way:9} {seconds:5.1f} CPU s/GiB, {spread}")


if __name__ == "__main__":
    main()
