"""What the image's entry makes of commands and mounts.  bench/lab/test_container.py runs it on a real engine."""

import io
import os
import runpy
import sys
from importlib.util import module_from_spec, spec_from_file_location
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.admin.endpoint import Endpoint
from dfs.cli.parse import parse
from dfs.cli.serve.command import gateway_addresses_of
from dfs.client import logins
from dfs.protocol.security.logins import Login
from dfs.serve import mounts, volumes
from dfs.test.pieces import ROOT

ANONYMOUS = f"/volumes/{'a' * 64}/_data"
TMPFS = "/"
ADMIN = Login(bytes(16), "admin", 0, bytes(32), ("127.0.0.1:7001",))


class EntryTests(SynchronousTestCase):
    def setUp(self):
        self.entry = runpy.run_path(str(ROOT / "tools" / "container.py"))
        self.home = Path(self.mktemp()).resolve()
        self.home.mkdir(parents=True)
        self.addCleanup(os.chdir, os.getcwd())
        os.chdir(self.home)
        self.patch(os, "environ", {"DFS_CONTAINER": "1"})
        self.patch(sys, "stderr", io.StringIO())

    def mount(self, roots):
        """:param roots: by mount point."""
        lines = [f"2 1 0:2 {root} {at} rw - {'tmpfs' if root == TMPFS else 'xfs'} x rw" for at, root in roots.items()]
        table = "\n".join(["1 0 0:1 / / rw - overlay overlay rw", *lines])
        self.patch(mounts, "read_mount_table", lambda: table)

    def test_tmpfs(self):
        """It goes with the container, so it is not preferred to a volume, and is not offered as one."""
        self.mount({self.home: TMPFS, "/data7": "/mine"})
        self.assertEqual(self.entry["unnamed_disks"](), ["/data7"])
        self.assertNotIn(str(self.home), volumes.for_files())

    def test_volume_above_bitnami(self):
        """Bitnami's folder lasts also if the volume is mounted further up."""
        for place in "/bitnami", "/bitnami/minio", volumes.BITNAMI:
            self.mount({self.home: ANONYMOUS, place: "/mine"})
            self.assertEqual((self.entry["unnamed_disks"](), volumes.for_files()), ([volumes.BITNAMI], [place]))

    def server(self, *names, program="minio"):
        """The words for `dfs` after these folders were made in a volume."""
        for name in names:
            (self.home / "volume" / name).mkdir(parents=True)
        return self.entry["argv_of"](program, ["server", "volume"])

    def test_prepared_buckets(self):
        """Empty folders become buckets at each start, and the disk lies beside them."""
        os.environ["MINIO_DEFAULT_BUCKETS"] = "given:public"
        self.assertEqual(self.server("media", ".gitkeep"), ["serve", f"{self.home}/volume/.dfs"])
        self.assertEqual(os.environ.pop("MINIO_DEFAULT_BUCKETS"), "given:public,media")
        self.assertEqual(self.server(".dfs/chunks", "later"), ["serve", f"{self.home}/volume/.dfs"])
        self.assertEqual(os.environ["MINIO_DEFAULT_BUCKETS"], ",later,media")

    def test_prepared_buckets_on_a_nas(self):
        """What a NAS or a desktop has left in the volume or in those folders changes nothing."""
        folders = "media/@eaDir", "photos/.DS_Store", "@eaDir", "#recycle"
        self.assertEqual(self.server(*folders), ["serve", f"{self.home}/volume/.dfs"])
        self.assertEqual(os.environ["MINIO_DEFAULT_BUCKETS"], ",media,photos")

    def test_file_of_variables(self):
        """It may name the volumes, and its buckets do not displace the prepared ones."""
        (self.home / "volume" / "media").mkdir(parents=True)
        (self.home / "config.env").write_text("MINIO_VOLUMES=volume\nMINIO_DEFAULT_BUCKETS=given\nDFS_TRASH=0")
        os.environ["MINIO_CONFIG_ENV_FILE"] = "config.env"
        self.assertEqual(self.entry["argv_of"]("minio", ["server"]), ["serve", f"{self.home}/volume/.dfs"])
        self.assertEqual(os.environ, {"DFS_CONTAINER": "1", "MINIO_DEFAULT_BUCKETS": "given,media"})
        self.assertIn("DFS_TRASH in MinIO's file of variables is not used", sys.stderr.getvalue())

    def test_other_volumes_are_not_prepared(self):
        """An empty one is the disk itself, and one with MinIO's data gets no disk."""
        self.assertEqual(self.server("lost+found", program="docker-entrypoint.sh"), ["serve", f"{self.home}/volume"])
        self.assertEqual(self.server("media", ".minio.sys"), ["serve", f"{self.home}/volume"])
        self.assertNotIn("MINIO_DEFAULT_BUCKETS", os.environ)

    def test_console_on_the_port_of_https(self):
        """The port that was asked for wins over the default."""
        told = []
        gateway_addresses = gateway_addresses_of(
            parse(["serve", "--console=9443", "/disk"]), "0.0.0.0", told.append, {9000, 9443}
        )
        self.assertEqual((gateway_addresses.https, len(told), "9443" in gateway_addresses.flags[0]), (None, 1, True))

    def test_cluster_in_the_own_volume(self):
        """MinIO's command starts no empty cluster beside it, and serves one that exists."""
        for disk in "data", "volume":
            (self.home / disk).mkdir()
        (self.home / "data" / "disk.json").touch()
        self.assertRaises(SystemExit, self.server)
        (self.home / "volume" / "disk.json").touch()
        self.assertEqual(self.server(), ["serve", f"{self.home}/volume"])

    def test_volume_of_0_2_0(self):
        """No command starts an empty cluster beside it.  The advised commands, and a disk that exists, are run."""

        def start(line):
            return self.entry["read_command"](self.entry["argv_of"]("entry", line.split()))[0]

        (self.home / "dfs-cluster").mkdir()
        (self.home / "dfs-cluster" / "cluster.toml").touch()
        for line in "", "--gateway 9000", "dfs serve data", "serve", "serve new", "minio server new", "dfs cluster run":
            self.patch(sys, "stderr", io.StringIO())
            self.assertEqual(self.assertRaises(SystemExit, start, line).code, 2, line)
            self.assertIn("dfs cluster up", sys.stderr.getvalue(), line)
        self.assertEqual(os.listdir(self.home), ["dfs-cluster"])

        self.assertEqual(start("dfs cluster up"), ["cluster", "up"])
        (self.home / "new").mkdir()
        (self.home / "new" / "disk.json").touch()
        self.assertEqual(start("serve new"), ["serve", "new"])

    def test_exports_name_no_file(self):
        """They are for a shell outside, where a bundle that is missing fails every request."""
        exports = Endpoint("https://s3.test", "/authority.pem", "/bundle.pem").exports()
        self.assertEqual(exports, ["export AWS_ENDPOINT_URL=https://s3.test"])


class LoginTests(SynchronousTestCase):
    """Where the entry lets dfs save admin's login."""

    def setUp(self):
        spec = spec_from_file_location("container", ROOT / "tools" / "container.py")
        self.entry = module_from_spec(spec)
        spec.loader.exec_module(self.entry)
        self.folder = Path(self.mktemp()).resolve()
        self.volume = self.folder / "volume"
        self.volume.mkdir(parents=True)
        self.entry.GATEWAY, self.entry.SETTINGS = self.folder / "gateway", self.folder / "settings"
        self.patch(os, "getuid", lambda: 1000)
        self.patch(os, "execv", lambda *_: None)

    def saves(self, *words):
        """The file to which the `dfs` that these words start saves admin's login."""
        self.patch(sys, "argv", ["dfs", *words])
        self.patch(os, "environ", {"HOME": str(self.volume)})
        self.entry.main()
        logins.write(ADMIN)
        return Path(logins.path_of(ADMIN.cluster))

    def test_disk_key(self):
        """With a disk key the login leaves the volume, and the commands of `docker exec` still find it."""
        serve = "serve", str(self.volume / "data")
        self.assertIn(self.volume, self.saves(*serve).parents)

        saved = self.saves(*serve, "--disk-key-file", "/run/secrets/key")
        self.assertIn(self.entry.SETTINGS, saved.parents)
        self.assertEqual(list(self.volume.rglob("*.login")), [])
        self.assertEqual(self.saves("status"), saved)
