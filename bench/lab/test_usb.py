"""The fire drill with a USB disk: a loop device is pulled during a round, comes back, and restores a new cluster."""

import os
import random
from contextlib import ExitStack
from pathlib import Path

from twisted.trial.unittest import SkipTest

from bench.lab.disks import ExfatDisk, LoopDisk, run
from bench.lab.network import NotPermitted
from dfs.test.functional.served import ServeCase

ODD_NAMES = ("Readme.txt", "README.TXT", "10:30?.log", "dot.", "Dir/x", "dir/x", "é" * 120, "empty")
LONG = 40 << 20


def files_in(folder):
    return {str(path.relative_to(folder)): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


class UsbCase(ServeCase):
    """`dfs serve` with the files of ``source`` in its bucket photos, and a disk for the backup."""

    timeout = 600

    def plug(self, kind, *size):
        self.cleanup = ExitStack()
        self.addCleanup(self.cleanup.close)
        try:
            self.usb = kind(Path(self.folder), "usb", self.cleanup, *size)
        except NotPermitted as error:
            raise SkipTest(str(error)) from None
        self.source = Path(self.folder, "source")
        self.key = os.path.join(self.folder, "backup.key")
        self.running = self.serve_new()

    def store(self, contents):
        for name, content in contents.items():
            (self.source / name).parent.mkdir(parents=True, exist_ok=True)
            (self.source / name).write_bytes(content)
        self.dfs("sync", str(self.source), "dfs:photos", "--delete")

    def add(self, *flags):
        words = ["--all", "--to", str(self.usb.path), "--backup-key", self.key, "--interval", "1s", *flags]
        return self.dfs("mirror", "add", "usb", *words)

    def wait_for(self, words):
        self.until(lambda: words in self.dfs("mirror", "list"), f"a status with {words!r}", 120)

    def wait_until_safe(self):
        def is_safe():
            found = self.document("mirror", "list")
            return (found["state"], found["disk"], found["problem"]) == ("current", "safe to unplug", "")

        self.until(is_safe, "the end of the round", 120)

    def is_copying_long_file(self):
        """Whether a plain copy has a part of it, or a repository a pack."""
        has_pack = any(each.stat().st_size > LONG // 10 for each in self.usb.path.glob("data/*/*"))
        return has_pack or any(self.usb.path.glob(".dfs-uploads/*/content"))

    def drill(self, *flags):
        contents = {name: name.encode() * (name != "empty") for name in ODD_NAMES}
        self.store(contents | {"replaced": b"old", "deleted": b"deleted"})
        self.dfs("put", str(self.source / "Readme.txt"), "photos/Readme.txt/below")
        self.dfs("user", "add", "anna", "--allow", "photos/:read")
        self.add("--limit", "20MB", *flags)
        self.wait_until_safe()

        (self.source / "deleted").unlink()
        draw = random.Random(1)
        self.store(
            {"replaced": b"new", "long": draw.randbytes(LONG)} | {f"many/{n}": draw.randbytes(n) for n in range(99)}
        )
        self.until(self.is_copying_long_file, "the copy of the long file")
        self.usb.pull()
        self.usb.unmount()
        self.until(lambda: self.document("mirror", "list")["disk"] == "absent", "a status without the disk", 60)
        self.assertEqual(list(self.usb.path.iterdir()), [])
        self.usb.replug()
        self.wait_until_safe()
        self.dfs("mirror", "check", "usb")
        self.assertTrue(self.usb.unmount_if_free())
        self.wait_for("the disk is not plugged in")
        self.assertEqual(list(self.usb.path.iterdir()), [])

        self.power_off(self.running)
        self.usb.replug()
        self.serve(2, self.disks("new"))
        self.dfs("mirror", "restore", str(self.usb.path), "--all", "--backup-key", self.key)
        self.dfs("sync", "dfs:photos", "back")
        self.assertTrue(files_in(Path(self.folder, "back")) == files_in(self.source))
        self.assertIn("anna", self.dfs("user", "list"))


class DrillTests(UsbCase):
    def test_exfat(self):
        """On exFAT every name comes back.  The files lie there under their names, and the former ones in the past."""
        self.plug(ExfatDisk)
        self.drill("--no-encrypt")
        self.assertEqual((self.usb.path / "photos/replaced").read_bytes(), b"new")
        past = [path.read_bytes() for path in self.usb.path.glob(".dfs-past/*/photos/[dr]e[lp]*")]
        self.assertEqual(sorted(past), [b"deleted", b"old"])

    def test_ext4_encrypted(self):
        """An encrypted backup comes back too, and `restic` reads it."""
        self.plug(LoopDisk)
        self.drill()
        self.check_with_restic()

    def test_exfat_encrypted(self):
        self.plug(ExfatDisk)
        self.drill()
        self.check_with_restic()

    def check_with_restic(self):
        words = (
            "restic",
            "--no-cache",
            "--no-lock",
            "--repo",
            self.usb.path,
            "--password-command",
            f"tail -n 1 {self.key}",
        )
        run(*words, "check", "--read-data")
        self.assertEqual(run(*words, "dump", "latest", "/photos/replaced"), "new")


class FullTests(UsbCase):
    def test_full(self):
        """The cluster's own disk is refused.  A full one is told of, keeps its copy, and gets the rest later."""
        self.plug(LoopDisk, 64 << 20)
        self.store({"a": b"old"})
        words = ["mirror", "add", "usb", "photos", "--no-encrypt", "--dir", self.dir, "--to", f"{self.dir}/backup"]
        self.assertIn(b"where the cluster keeps its own data", self.run_dfs(*words).stderr)
        self.add("--no-encrypt")
        self.wait_until_safe()
        filler = self.usb.fill()
        self.store({"a": b"new" * 10_000})
        self.wait_for("is full; use a larger disk")
        self.assertEqual((self.usb.path / "photos/a").read_bytes(), b"old")
        filler.unlink()
        self.wait_until_safe()
        self.dfs("mirror", "check", "usb")
