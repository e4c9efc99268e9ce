"""What a shared drive needs: extended attributes that last, and a quota that refuses a write at once."""

import errno
import os
import shutil
import stat
import subprocess
import sys
from pathlib import Path

from dfs.mount.test.functional.mounts import MountCase
from dfs.mount.test.functional.system_calls import copy_file_range

MIB = 1 << 20
OF_A_MAC = {
    "user.DosStream.AFP_AfpInfo:$DATA": b"AFP\0" + bytes(57),
    "user.DosStream.com.apple.metadata\uf022_kMDItemUserTags:$DATA": bytes(range(256)) * 12,
    "user.empty": b"",
}


def attributes(path):
    return {name: os.getxattr(path, name) for name in os.listxattr(path)}


def mark(path):
    for name, value in OF_A_MAC.items():
        os.setxattr(path, name, value)


class DriveTests(MountCase):
    def test_drive(self):
        """Attributes last, quotas refuse at once, and status reports a file that was not stored."""
        self.a = self.mount("a")
        for step in self.lasting, self.backup, self.set_ids, self.quota, self.versions:
            step()
        self.assertEqual(self.log(), "")
        self.not_stored()

    def lasting(self):
        """Attributes outlast a rename, a copy, an edit, an append and a delete that is undone."""
        (self.a / "docs/sub").mkdir(parents=True)
        with (self.a / "docs/new").open("wb", 0) as file:
            mark(file.fileno())
            file.write(b"text" * 2 * MIB)
        for name in "docs", "docs/sub":
            mark(self.a / name)
        (self.a / "docs/new").rename(self.a / "docs/sub/letter")
        (self.a / "docs/sub").rename(self.a / "docs/moved")
        letter = self.a / "docs/moved/letter"
        for mode in "r+b", "ab":
            with letter.open(mode) as file:
                file.write(b"more")
        subprocess.run(["cp", "-a", letter, self.a / "docs/by-cp"], check=True)
        self.document("cp", "docs/moved/letter", "docs/by-dfs")
        letter.write_bytes(b"replaced")
        self.document("rm", "docs/by-cp")
        self.dfs("trash", "restore", "docs/by-cp")

        self.marked = "docs", "docs/moved", "docs/moved/letter", "docs/by-cp", "docs/by-dfs"
        self.b = self.mount("b")
        for name in self.marked:
            self.assertEqual(attributes(self.b / name), OF_A_MAC, name)
        self.refused(errno.ENOSPC, os.setxattr, letter, "user.large", bytes(1024))
        self.refused(errno.ENOTSUP, os.setxattr, self.a, "user.top", b"")

        shared = self.a / "docs/shared"
        shared.touch()
        self.assertEqual(attributes(self.b / "docs/shared"), {})
        os.setxattr(shared, "user.a", b"1")
        os.setxattr(self.b / "docs/shared", "user.b", b"2")
        os.removexattr(shared, "user.a")
        self.assertEqual(attributes(shared), {"user.b": b"2"})

    def backup(self):
        usb = Path(self.folder, "usb")
        usb.mkdir()
        self.dfs("mirror", "add", "usb", "docs")
        self.dfs("mirror", "run", "usb", str(usb), "--once", "--no-encrypt")
        self.dfs("mirror", "restore", str(usb), "dfs:back")
        for name in self.marked:
            self.assertEqual(attributes(self.b / name.replace("docs", "back")), OF_A_MAC, name)

    def set_ids(self):
        """A change by a user without privileges clears the set-ID bits, as does a change of the owner."""
        path = self.a / "docs/program"
        path.write_bytes(b"x")
        unprivileged = ["setpriv", "--bounding-set=-fsetid"] if os.getuid() == 0 else []
        script = f"from {copy_file_range.__module__} import copy_file_range; copy_file_range(0, 1, {MIB})"
        copy = f"{sys.executable} -c '{script}' <{self.a}/docs/by-cp 1<>$0"
        for change in "echo >>$0", "echo 1<>$0", ": >$0", "truncate -s 5 $0", "chown $(id -u) $0", copy:
            path.chmod(0o6755)
            subprocess.run([*unprivileged, "sh", "-c", change, path], check=True)
            self.until(lambda: stat.S_IMODE(path.stat().st_mode) == 0o755, change)

    def quota(self):
        office = self.a / "office"
        office.mkdir()
        self.document("quota", "set", "office", "4MiB")
        (office / "old").write_bytes(bytes(MIB))
        with (office / "one").open("wb", 0) as one, (office / "two").open("w+b", 0) as two:
            one.write(bytes(2 * MIB))
            self.assertEqual(shutil.disk_usage(office), (4 * MIB, 3 * MIB, MIB))
            self.refused(errno.EDQUOT, two.truncate, MIB + 1)
            two.write(bytes(MIB))
            self.refused(errno.EDQUOT, two.write, b"x")
        with (office / "one").open("rb") as one, (office / "copy").open("wb") as copy:
            self.refused(errno.EDQUOT, copy_file_range, one.fileno(), copy.fileno(), 2 * MIB)
        self.refused(errno.EDQUOT, os.truncate, office / "old", MIB + 1)
        self.assertGreater(shutil.disk_usage(self.a).total, 4 * MIB)

        (office / "one").write_bytes(b"y" * 2 * MIB)  # it takes the place of what it replaces
        with (office / "two").open("ab", 0) as two:
            self.refused(errno.EDQUOT, two.write, b"x")
            (office / "old").unlink()
            two.write(b"x")

    def versions(self):
        """Older S3 versions count, so a full folder has no space for a file's replacement."""
        self.document("versioning", "office", "--enable")
        self.assertEqual(shutil.disk_usage(self.a / "office").free // 4096, MIB // 4096 - 1)
        with (self.a / "office/one").open("r+b", 0) as one:
            self.refused(errno.EDQUOT, one.write, b"x")

    def not_stored(self):
        """Status names the folder in which the bytes are kept, until the user has done as it says."""
        with (self.a / "docs/both").open("wb", 0) as first:
            first.write(b"first")
            (self.b / "docs/both").write_bytes(b"second")
            self.refused(errno.ESTALE, first.close)

        def problems():
            return [each for each in self.document("status")["health"]["problems"] if each["kind"] == "not-stored"]

        self.until(problems, "the problem")
        (copy,) = Path(problems()[0]["subject"].partition(":")[2]).iterdir()
        shutil.move(copy, self.a / "docs/mine")
        self.until(lambda: not problems(), "the end of the problem")
        self.assertEqual((self.b / "docs/mine").read_bytes(), b"first")
