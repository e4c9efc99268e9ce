"""MooseFS with a master, three chunk servers and three copies.  It has no S3.

It cannot be made to sync before it answers: with HDD_FSYNC_BEFORE_CLOSE, a thread syncs some time later.
"""

from pathlib import Path

from bench.sides.side import PRIVATE, Side, installed
from dfs.test.harness import listens

COPIES = 3
MASTER = 9421


class MooseFS(Side):
    """Runs MooseFS for a comparison.  Needs root, and :func:`enter_own_network` because its chunk servers refuse a
    master on 127.0.0.0/8.
    """

    name = "MooseFS"

    def __init__(self) -> None:
        for program in ("mfsmaster", "mfschunkserver", "mfsmount", "mfssetgoal", "mfscheckfile"):
            installed(program)
        super().__init__((COPIES,))

    def _write(self, name: str, text: str) -> Path:
        (path := Path(self.cluster.folder, name)).write_text(text)
        return path

    def _serve(self, program: str, name: str, **settings: object) -> None:
        settings |= {"DATA_PATH": self.path(name), "WORKING_USER": "root", "WORKING_GROUP": "root", "NICE_LEVEL": 0}
        config = self._write(f"{name}.cfg", "".join(f"{key} = {value}\n" for key, value in settings.items()))
        self.spawn(name, program, "-c", str(config), "-f", "start")

    def begin(self) -> None:
        Path(self.path("master"), "metadata.mfs").write_text("MFSM NEW")
        exports = self._write("exports", f"{PRIVATE}/24 / rw,alldirs,admin,maproot=0:0\n")
        self._serve("mfsmaster", "master", EXPORTS_FILENAME=exports)
        self.until(lambda: listens(MASTER))
        for port, disk in enumerate(self.disks[0], MASTER + 1):
            self._serve(
                "mfschunkserver", f"chunk-{port}", MASTER_HOST=PRIVATE, CSSERV_LISTEN_PORT=port,
                HDD_CONF_FILENAME=self._write(f"disks-{port}", f"{disk}\n"), HDD_FSYNC_BEFORE_CLOSE=1,
            )  # fmt: skip
        top = self.mount("admin")
        self.run("mfssetgoal", str(COPIES), str(top))
        self.until(lambda: self._gets_all_copies(top / "probe"))

    def _gets_all_copies(self, path: Path) -> bool:
        path.write_text("probe")
        return f"with {COPIES} copies" in self.run("mfscheckfile", str(path))

    def mount_command(self, folder: str) -> list[str]:
        return ["mfsmount", "-f", "-H", PRIVATE, "-o", "mfsnice=0", folder]
