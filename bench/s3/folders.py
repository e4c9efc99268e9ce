"""A folder that is stored and read back by each system's own command: `dfs put -r` and `dfs get -r`, or `mc cp -r`."""

import time
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.lab.disks import run
from bench.rounds import warm
from bench.s3.programs import run_client
from bench.sides.serve import Dfs
from bench.sides.side import BUCKET, Side

MIB = 1 << 20
FOLDERS = {("put-photos", "get-photos"): "photos", ("put-scans", "get-scans"): "scans"}
"""The names in :class:`bench.s3.programs.Files`, by the names of the row that stores and the row that reads."""


class Folder:
    """The copies of a local folder in one round.  :meth:`store` and :meth:`read` return MiB a second.  Their times
    include the start of the command.
    """

    def __init__(self, side: Side, label: str, source: Path, prefix: str) -> None:
        self._side = side
        self._source = source
        self._name = f"{BUCKET}/{prefix}"
        self.mib = sum(path.stat().st_size for path in source.glob("*/*")) / MIB
        self.labels = f"put -r, {label}, MiB/s", f"get -r, {label}, MiB/s"

    def store(self) -> float:
        warm(int(3 * self.mib * MIB))
        return self._copy(["put", "-r", str(self._source), self._name], [f"{self._source}/", f"s3/{self._name}/"])

    def read(self) -> float:
        """Raises CalledProcessError if a byte differs."""
        with TemporaryDirectory() as folder:
            target = f"{folder}/back"
            mib_a_second = self._copy(["get", "-r", self._name, target], [f"s3/{self._name}/", f"{target}/"])
            run("diff", "--recursive", "--brief", self._source, target)
        return mib_a_second

    def _copy(self, of_dfs: list[str], of_mc: list[str]) -> float:
        began = time.monotonic()
        if isinstance(self._side, Dfs):
            self._side.run(*self._side.cluster.command(*of_dfs, "--dir", self._side.cluster.dir))
        else:
            run_client(self._side, ["mc", "cp", "--quiet", "--recursive", *of_mc])
        return self.mib / (time.monotonic() - began)
