"""What `dfs init --hosts` writes starts a cluster."""

import os
import shlex
import stat
import subprocess

from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver import tap as chunk_tap
from dfs.chunkserver.tap import Options as ChunkOptions
from dfs.cli.admin.init import make_key, prepare
from dfs.cli.admin.install import units_of
from dfs.cli.errors import CommandFailed
from dfs.cli.parse import parse
from dfs.metaserver import options as meta_options
from dfs.metaserver.options import Options as MetaOptions

HOSTS = ["10.0.0.1", "10.0.0.2", "storage3", "fd00::4"]


def started(unit, key):
    """The words that a unit gives to its daemon, with a key that is there, and with the data beside that key."""
    text = unit.partition("ExecStart=")[2].partition("\nRestart")[0].replace("\\\n", " ")
    text = text.replace("/etc/dfs/cluster.key", key).replace("/var/lib/dfs", os.path.dirname(key))
    return shlex.split(text)[4:]


class UnitTests(SynchronousTestCase):
    """The daemons take the flags."""

    def setUp(self):
        self.key = os.path.abspath(self.mktemp())
        make_key(self.key)
        for module in (meta_options, chunk_tap):
            self.patch(module, "check_port_free", lambda *arguments: None)  # whoever has it here does not matter

    def units(self, hosts):
        return units_of(hosts, "/opt/dfs/bin/twistd", {})

    def test_odd_path(self):
        """The program's path stays one word, and systemd expands nothing in it."""
        unit = units_of(["a"], "/opt/my 5% $dfs/twistd", {})["a"]["dfs-chunk.service"]
        self.assertIn('ExecStart="/opt/my 5%% $dfs/twistd" -n ', unit)

    def test_metadata_servers(self):
        """The first three machines have one; all name the same founders."""
        units = [each["dfs-meta.service"] for each in self.units(HOSTS).values() if "dfs-meta.service" in each]
        self.assertEqual(len(units), 3)
        for number, unit in enumerate(units, 1):
            options = MetaOptions()
            options.parseOptions(started(unit, self.key))
            self.assertEqual(options["node-id"], f"meta-{number}")
            self.assertEqual(options["peers"], "meta-1=10.0.0.1:7001,meta-2=10.0.0.2:7001,meta-3=storage3:7001")

    def test_chunk_servers(self):
        """Each machine has one, and knows the metadata servers."""
        units = self.units(HOSTS)
        self.assertEqual(list(units), HOSTS)
        for number, each in enumerate(units.values(), 1):
            options = ChunkOptions()
            options.parseOptions(started(each["dfs-chunk.service"], self.key))
            self.assertEqual(options["node-id"], f"chunk-{number}")
            self.assertEqual(options["meta"], "10.0.0.1:7001,10.0.0.2:7001,storage3:7001")
        self.assertIn("--listen tcp6:7002 --advertise [fd00::4]:7002", units["fd00::4"]["dfs-chunk.service"])

    def test_copies(self):
        """Gateways ask for no more copies than there are machines."""
        for count, expected in ((1, ["1"]), (2, ["2"]), (3, [])):
            for units in self.units(HOSTS[:count]).values():
                words = started(units["dfs-s3.service"], self.key)
                self.assertEqual([words[n + 1] for n, word in enumerate(words) if word == "--replication"], expected)


class FolderTests(SynchronousTestCase):
    """What lies in the folder that is copied to each machine."""

    def prepare(self, hosts):
        self.folder = os.path.join(self.mktemp(), "setup")
        os.mkdir(os.path.dirname(self.folder))
        self.said = []
        return prepare(parse(["init", "--hosts", hosts, "--out", self.folder]), self.said.append)

    def test_files(self):
        """The key, readable by its owner only, the units, and a script that a shell understands."""
        self.assertEqual(self.prepare("10.0.0.1,10.0.0.2"), 0)
        place = os.path.join(self.folder, "10.0.0.2")
        self.assertEqual(set(os.listdir(place)), {"cluster.key", "dfs-chunk.service", "dfs-s3.service", "install.sh"})
        self.assertEqual(stat.S_IMODE(os.stat(os.path.join(place, "cluster.key")).st_mode), 0o600)
        subprocess.run(["sh", "-n", os.path.join(place, "install.sh")], check=True)
        self.assertIn("DFS_META=10.0.0.1:7001\n", self.said[0])
        self.assertIn("DFS_REPLICATION=2", self.said[1])

    def test_settings(self):
        """Settings of the environment reach every unit."""
        self.patch(os, "environ", {**os.environ, "DFS_TRASH": "7d", "DFS_CHUNK_SIZE": "8 MiB"})
        self.prepare("10.0.0.1")
        for kind in ("meta", "chunk", "s3"):
            with open(os.path.join(self.folder, "10.0.0.1", f"dfs-{kind}.service")) as unit:
                self.assertIn('Environment="DFS_CHUNK_SIZE=8 MiB"\nEnvironment=DFS_TRASH=7d\n', unit.read())

    def test_commands(self) -> None:
        """There is one to type for each machine.  On the machine where `init` ran it copies no file onto itself."""
        self.prepare("10.0.0.1,fd00::4")
        for host, address in (("10.0.0.1", "10.0.0.1"), ("fd00::4", "'[fd00::4]'")):
            copy = f"scp -r {self.folder}/{host} root@{address}: && ssh root@{host} sh {host}/install.sh\n"
            self.assertIn(copy, self.said[0])

    def test_refused(self):
        """A port, a doubled machine or an empty list is refused before anything is written."""
        for hosts in ("10.0.0.1:7001", "a,a", ",", "a b"):
            error = self.assertRaises(CommandFailed, self.prepare, hosts)
            self.assertEqual((error.exit_code, os.path.exists(self.folder)), (2, False))
