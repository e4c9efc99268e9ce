"""`cp` through a mount beside `dfs put` and `dfs get`, and `ls -l` of a large folder.

    python -m bench.mount.speed [--mib 1024] [--names 10000] [--rounds 3]

Each is timed on a new mount, so the kernel has nothing cached.  The figures are medians; CPU is that of all processes.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import time
from collections import defaultdict
from pathlib import Path
from statistics import median

from bench.local import LocalCluster, children_cpu, process_cpu, warm
from bench.mount import mounted


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    for flag, default in {"--mib": 1024, "--names": 10_000, "--rounds": 3}.items():
        parser.add_argument(flag, type=int, default=default)
    options = parser.parse_args()
    seconds, cpu = defaultdict[str, list[float]](list), defaultdict[str, list[float]](list)
    with LocalCluster() as cluster:
        source, back, names, mount = (f"{cluster.folder}/{name}" for name in ("source", "back", "names", "mount"))
        with open(source, "wb") as file:
            file.writelines(os.urandom(1 << 20) for _ in range(options.mib))
        os.mkdir(names)
        for number in range(options.names):
            Path(names, f"file-{number}").touch()
        cluster.dfs("sync", names, "dfs:names")
        servers = cluster.cpu_meter()

        def measure(label: str, *words: str, copies: int = 0) -> None:
            with mounted(cluster, "mount") as (_, pid):
                warm(copies * options.mib << 20)
                used, began = servers() + children_cpu() + process_cpu(pid), time.monotonic()
                if words[0] == "dfs":
                    cluster.dfs(*words[1:])
                else:
                    subprocess.run(words, check=True, stdout=subprocess.DEVNULL)
                seconds[label].append(time.monotonic() - began)
                cpu[label].append(servers() + children_cpu() + process_cpu(pid) - used)

        for turn in range(options.rounds):
            measure("ls -l", "ls", "-l", f"{mount}/names")
            writes = [("dfs put", "dfs", "put", source, f"put{turn}"), ("cp in", "cp", source, f"{mount}/cp{turn}")]
            for write in writes[:: -1 if turn % 2 else 1]:
                measure(*write, copies=4)
            for read in (("dfs get", "dfs", "get", f"cp{turn}", back), ("cp out", "cp", f"{mount}/cp{turn}", back)):
                measure(*read, copies=2)
                subprocess.run(["cmp", source, back], check=True)
                os.unlink(back)
            cluster.dfs("rm", f"put{turn}", f"cp{turn}")
    for label, times in seconds.items():
        print(f"{label:8}{median(times):6.2f} s ({min(times):.2f} to {max(times):.2f}), {median(cpu[label]):.2f} CPU s")
    for one, other in (("cp in", "dfs put"), ("cp out", "dfs get")):
        print(f"{one} / {other}: {median(seconds[one]) / median(seconds[other]):.2f}")


if __name__ == "__main__":
    main()
