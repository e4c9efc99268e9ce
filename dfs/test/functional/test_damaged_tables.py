"""Damaged and hanging tables on real processes, under `dfs serve` and under twistd (S80 to S82)."""

import signal
import subprocess
import sys
from pathlib import Path

from dfs.kv.engines import is_installed
from dfs.metaserver.damaged_tables import ASIDE
from dfs.protocol.security.keys import key_file_text, new_cluster_key
from dfs.runtime.disk_names import METADATA
from dfs.test.functional.cluster import end
from dfs.test.functional.served import ServeCase

PATCHED = """
import ctypes, os, runpy, sys
from dfs.cli.serve import host
from dfs.metaserver.cluster import disk_space, own_tables
from dfs.metaserver.config import MetaConfig
from dfs.runtime import daemon
from attrs import evolve

def keep_reserve(self, original=disk_space.DiskSpace._keep_reserve):
    for name, library in (("spin", ctypes.CDLL), ("freeze", ctypes.PyDLL)):  # the second holds the interpreter
        if os.path.exists(path := f"{self._folder}/{name}"):
            os.unlink(path)
            libc, lock = library(None), ctypes.byref(ctypes.c_int())
            libc.pthread_spin_init(lock, 0)
            libc.pthread_spin_lock(lock)
            libc.pthread_spin_lock(lock)
    return original(self)

def raft(self, original=MetaConfig.raft):
    return evolve(original(self), trailing_entries=1, trailing_length=0, sync_interval=0.2, segment_length=4096)

disk_space.DiskSpace._keep_reserve, MetaConfig.raft = keep_reserve, raft
own_tables.HANG_CPU, host.FROZEN_AFTER, daemon.end_process.__defaults__ = 0.3, 3.0, (1.0, None)
module, sys.argv = sys.argv[3], sys.argv[3:]
runpy.run_module(module, run_name="__main__") if "dfs" in module else __import__(module, fromlist=["run"]).run()
"""
NAMES = [f"name-{number}" for number in range(1000, 1400)]


class DamagedTablesTests(ServeCase):
    def serve_patched(self, disks, *flags, script=PATCHED):
        """With a short log, so that tables cannot be made from it."""
        self.dir = disks[0]
        words = ["--address", self.address(1), "--name", "m1", "--any-folder", *flags, *disks]
        return self.start(words, before=[sys.executable, "-c", script])

    def store_files(self):
        files = Path(self.folder, "files")
        files.mkdir()
        for name in NAMES:
            (files / name).write_bytes(b"x" * (name == NAMES[0]))
        self.dfs("sync", str(files), "dfs:notes")

    def listed(self):
        return [name for name in self.dfs("ls", "notes/").replace("notes/", " ").split() if name.startswith("name-")]

    def zero_a_page(self, disk):
        tables = Path(disk, METADATA, "tables")
        (path,) = (path for path in tables.glob("tables-*/*") if path.name in ("data", "tables.db", "tables.sqlite"))
        content = bytearray(path.read_bytes())
        while (at := content.find(b"name-1200")) >= 0:
            content[at - at % 4096 : at - at % 4096 + 4096] = bytes(4096)
        path.write_bytes(content)

    def check_zeroed_page(self, engine):
        if not is_installed(engine):
            self.skipTest(f"{engine} is not installed")
        self.environment.update(DFS_STORE=engine, DFS_SCRUB_PERIOD="2")
        disks = self.disks("a", "b", "c")
        served = self.serving(self.serve_patched(disks))
        self.store_files()
        self.until(lambda: len({member["applied"] for member in self.status()["meta"]}) == 1, "equal tables")
        served.stop()
        self.zero_a_page(disks[0])
        served = self.serving(self.serve_patched(disks))

        def leads():
            self.run_dfs("meta", "transfer-leader", "--to", "m1-1.m1", "--dir", self.dir)
            self.assertEqual(self.listed(), NAMES)
            return "tables are damaged" in served.errors and self.status()["leader"] == "m1-1.m1"

        self.until(leads, "the member leads with new tables")
        self.assertEqual(self.listed(), NAMES)
        self.until(lambda: not Path(disks[0], METADATA, ASIDE).exists(), "the end of the damaged tables")

    def test_zeroed_page_in_berkeley_db(self):
        """One block of zeros in the tables of one of three members hides no file and stops no request (S80)."""
        self.check_zeroed_page("berkeleydb")

    def test_zeroed_page_in_semidbm(self):
        """The same with semidbm (S80)."""
        self.check_zeroed_page("semidbm")

    def test_zeroed_page_in_sqlite(self):
        """The same with SQLite (S80)."""
        self.check_zeroed_page("sqlite")

    def test_spinning_thread_under_serve(self):
        """The shared process ends, also if the thread holds the interpreter, and all servers come back (S81)."""
        disks = self.disks("a", "b", "c")
        served = self.serving(self.serve_patched(disks, "--processes", "2"))
        self.store_files()
        for disk, trouble in ((disks[0], "spin"), (disks[1], "freeze")):
            pid = served.pid_of("storage")
            Path(disk, METADATA, trouble).touch()
            self.until(lambda pid=pid: pid not in served.family(), "the end of the shared process")
            self.until(lambda: self.seats() == ["m1-1", "m1-2", "m1-3"], "all members")
            self.assertEqual(self.listed(), NAMES)
        self.assertIn("m1-1.m1 is started again: ", served.errors)
        self.assertIn("and does not return", served.errors)
        self.assertEqual([Path(disk, METADATA, ASIDE).exists() for disk in disks], [True, False, False])

    def test_only_member(self):
        """`dfs serve` loads the backup and replays the log, which was kept for that, without any command (S82)."""
        self.environment["DFS_SCRUB_PERIOD"] = "1"
        disks, script = self.disks("a"), PATCHED.replace("trailing_entries=1,", "")
        served = self.serving(self.serve_patched(disks, script=script))
        self.store_files()
        self.dfs("meta", "backup")
        self.dfs("sync", str(Path(self.folder, "files")), "dfs:later")
        self.until(lambda: not Path(disks[0], METADATA, "raft", f"log-{1:016}").exists(), "a compaction")
        served.stop()
        self.zero_a_page(disks[0])
        served = self.serve_patched(disks, script=script)
        self.until(lambda: "No change is missing" in served.errors, "the new tables")
        self.assertEqual(self.dfs("ls", "later/").count("name-"), len(NAMES))
        self.assertEqual(self.listed(), NAMES)
        self.until(lambda: not Path(disks[0], METADATA, ASIDE).exists(), "the end of the damaged tables")

    def test_twistd_starts_itself_again(self):
        """Nothing else supervises it.  It keeps its pid and its pid file, and loses the spinning thread (S81)."""
        key, data, pid_file = (Path(self.folder, name) for name in ("key", "data", "pid"))
        key.write_bytes(key_file_text(new_cluster_key(lambda length: bytes(range(length)))))
        words = ["-n", "--pidfile=pid", "--logfile=log", "dfs-meta", "--data=data", "--key-file=key", "--node-id=one"]
        words += [f"--peers=one={self.address(1)}:7001", f"--listen=tcp:7001:interface={self.address(1)}"]
        script = PATCHED.replace("trailing_entries=1, trailing_length=0,", "")
        command = [sys.executable, "-c", script, "", "", "twisted.scripts.twistd", *words]
        process = subprocess.Popen(command, cwd=self.folder, env=self.environment)
        self.addCleanup(end, process)
        log = Path(self.folder, "log")
        self.until(lambda: log.exists() and "listens at" in log.read_text(), "the start")
        (data / "spin").touch()
        self.until(lambda: log.read_text().count("listens at") == 2, "the second start")
        self.assertEqual((process.poll(), int(pid_file.read_text())), (None, process.pid))
        self.assertTrue((data / ASIDE).exists())
        process.terminate()
        self.assertEqual(process.wait(60), -signal.SIGTERM)
