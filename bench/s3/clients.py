"""Run the scripts of dfs/gateway/test/clients over HTTP and HTTPS.

    python -m bench.s3.clients [NAME ...]

All clients come by pip but restic, which is skipped unless it is installed.
"""

from __future__ import annotations

import argparse
import shutil
import sys

from bench.s3.setup import installed, programs, served
from dfs.gateway.test.clients import SCRIPTS, run_script

FRAMES = ("s3fs", "pandas", "pyarrow", "duckdb")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", metavar="NAME", help=", ".join(SCRIPTS))
    names = parser.parse_args().names or list(SCRIPTS)
    if not set(names) <= set(SCRIPTS):
        parser.error(f"the clients are {', '.join(SCRIPTS)}")
    outcomes = []
    with served() as gateway:
        for name in names:
            packages = "frames" if name in FRAMES else "commands"
            folder = programs(name) if name in ("rclone", "s5cmd") else installed(packages)
            for url in (gateway.http, gateway.https):
                is_missing = name == "restic" and not shutil.which(name)
                problem = "" if is_missing else run_script(name, folder, gateway.environment(url))
                outcomes.append("skipped" if is_missing else "failed" if problem else "passed")
                print(f"{name:8} {url.partition(':')[0]:6} {outcomes[-1]}\n{problem}".strip(), flush=True)
    print(", ".join(f"{outcomes.count(word)} {word}" for word in ("passed", "failed", "skipped")))
    return int("failed" in outcomes)


if __name__ == "__main__":
    sys.exit(main())
