"""What ``twistd dfs-chunk`` is given, and what it refuses."""

import gc
import os
from pathlib import Path
from typing import Any

from twisted.application.service import IServiceMaker
from twisted.plugin import getPlugins
from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver import tap
from dfs.chunkserver.config import TABLE
from dfs.chunkserver.errors import RefusedStart
from dfs.chunkserver.files import encryption
from dfs.chunkserver.files.identity import FolderIdentity, open_folder
from dfs.chunkserver.tap import Options, build, check_start, config_of
from dfs.disk.errors import NotFound
from dfs.disk.keys import WrongKey
from dfs.disk.real import RealDisk
from dfs.protocol.errors import Forbidden
from dfs.protocol.security.keys import write_key_file
from dfs.protocol.values import cluster_id_of
from dfs.runtime.errors import SettingError
from dfs.runtime.options import LOG_FORMAT
from dfs.simulation.world.host import World

KEY = b"k" * 32


class OptionsTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.disk = RealDisk()
        self.folder = os.path.abspath(self.mktemp())
        self.disk.make_folders(self.folder)
        write_key_file(self.disk, f"{self.folder}/cluster.key", KEY)
        names = ("config", "key-file", "rack", *(setting.flag.removeprefix("--") for setting in TABLE))
        self.flags: dict[str, Any] = dict.fromkeys(names)
        self.flags |= {
            "data": f"{self.folder}/data",
            "listen": "tcp:0:interface=127.0.0.1",
            "advertise": "127.0.0.1:7100",
            "node-id": "chunk-1",
        }

    def config(self, environment: dict[str, str] | None = None, **flags: str) -> tuple[Any, str]:
        given = {name.replace("_", "-"): value for name, value in flags.items()}
        options = Options()
        options.update(self.flags | given)
        settings = options.read_settings(environment or {})
        return config_of(options, settings, None, self.disk), settings[LOG_FORMAT]

    def test_order_of_places(self) -> None:
        """A flag wins over the environment, that over the file, that over the default; the key lies beside the data;
        the file may have the settings of metadata servers too."""
        file = self.disk.open(f"{self.folder}/dfs.toml", create=True)
        file.pwrite([b'meta = "h:1"\ndurability = "none"\nrepair_streams = 7\ndead_after = 60\n'], 0)
        file.close()
        config, log_format = self.config({"DFS_REPAIR_STREAMS": "5"}, config=f"{self.folder}/dfs.toml", meta="h:2,h:3")
        self.assertEqual((config.meta, config.durable, config.copies, config.key), (("h:2", "h:3"), False, 5, KEY))
        self.assertEqual(log_format, "text")

    def test_refused_start(self) -> None:
        """A start that is refused after the checks ends with its sentence, and leaves no traceback for the log."""
        for name in ("keep_freed_memory", "release_when_idle"):  # they would change this process
            self.patch(tap, name, lambda *_: None)
        options, world, said = Options(), World(1), list[str]()
        options.config, _ = self.config(meta="h:1")
        Path(options.config.data).touch()
        build(options, world.host("chunk-1").runtime, said.append).startService()
        world.run_until(lambda: bool(said), 10.0)
        self.assertIn(options.config.data, said[0])
        del world
        gc.collect()
        self.assertEqual(self.flushLoggedErrors(), [])

    def test_refusals(self) -> None:
        """What cannot be used is refused with a sentence that names it."""
        self.assertIn("--meta", str(self.assertRaises(SettingError, self.config)))
        self.assertRaises(SettingError, self.config, meta="nonsense")
        self.assertRaises(SettingError, self.config, meta="h:1", advertise="here")
        for name in ("a/b", "a b", "a,b", "a=b", "a\x1b", "a\udcff", "a" * 256, ""):
            self.assertRaises(SettingError, self.config, meta="h:1", node_id=name)
        for rack in ("r\n", "r\x1b", "r\udcff", "r" * 256):
            self.assertRaises(SettingError, self.config, meta="h:1", rack=rack)
        self.assertRaises(NotFound, self.config, meta="h:1", key_file=f"{self.folder}/none")
        self.assertRaises(SettingError, self.config, meta="h:1", config=f"{self.folder}/none")
        file = self.disk.open(f"{self.folder}/bad.key", create=True)
        file.pwrite([b"short"], 0)
        file.close()
        self.assertRaises(Forbidden, self.config, meta="h:1", key_file=f"{self.folder}/bad.key")

    def test_one_sentence(self) -> None:
        """A mistake in what was typed is one sentence and exit code 1, not a page of usage."""
        for words, message in (
            (["--data", self.folder], "--advertise is needed"),
            (["--frob"], "option --frob not recognized"),
            (["--data=d", "--listen=tcp:1", "--advertise=h:1", "--node-id=a b"], "is not a valid node name"),
        ):
            refused = self.assertRaises(SystemExit, Options().parseOptions, words)
            self.assertTrue(str(refused.code).startswith("dfs-chunk: "), refused.code)
            self.assertIn(message, str(refused.code))
            self.assertNotIn("\n", str(refused.code))

    def test_check_start(self) -> None:
        """The check before the start refuses a folder in use, and gives a good one back."""
        config, _ = self.config(meta="h:1")
        check_start(config, self.disk)
        lock = self.disk.lock(f"{config.data}/lock")
        self.assertRaises(RefusedStart, check_start, config, self.disk)
        lock.release()

    def test_wrong_disk_key(self) -> None:
        """A start with a wrong or missing disk key is refused and changes no file."""
        for name in ("right", "wrong"):
            write_key_file(self.disk, f"{self.folder}/{name}", name.encode().ljust(32))
        config, _ = self.config({"DFS_DISK_KEY_FILE": f"{self.folder}/right"}, meta="h:1")
        folder = open_folder(self.disk, config.data, config.node, cluster_id_of(KEY))
        identity = FolderIdentity(config.node, cluster_id_of(KEY), bytes(16))
        encryption.claim(self.disk, folder, identity, config.disk_keys, os.urandom)
        folder.lock.release()

        def files() -> dict[Path, int]:
            return {path: path.stat().st_ctime_ns for path in Path(self.folder).rglob("*")}

        before = files()
        check_start(config, self.disk)
        for flags in ({}, {"disk_key_file": f"{self.folder}/wrong"}):
            self.assertRaises(RefusedStart, check_start, self.config(meta="h:1", **flags)[0], self.disk)
        self.assertRaises(WrongKey, self.config, meta="h:1", disk_key_file=f"{self.folder}/none")
        self.assertEqual(files(), before)


class PluginTests(SynchronousTestCase):
    def test_twistd_knows_it(self) -> None:
        """The plugin is found and loads."""
        (maker,) = [one for one in getPlugins(IServiceMaker) if one.tapname == "dfs-chunk"]
        self.assertIs(maker.options, Options)
