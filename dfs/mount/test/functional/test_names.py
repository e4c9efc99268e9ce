"""The mount hides nothing, and changes nothing in silence."""

import errno
import os
import shutil
import subprocess
from pathlib import Path

from dfs.mount.test.functional.mounts import MountCase, outlast_cache

COMPOSED = "caf\u00e9"
DECOMPOSED = "cafe\u0301"
YEAR_1965_NS = -157_766_400 * 10**9 + 5


class NameTests(MountCase):
    def test_names(self):
        """Odd names, both Unicode forms and all times come through a real mount."""
        self.client = self.s3(self.gateway_url)
        self.client.create_bucket(Bucket="box")
        self.box = self.mount("a") / "box"
        steps = self.odd_names, self.unicode_forms, self.both_forms, self.folder_times, self.early_times
        for step in (*steps, self.move_into_quota):
            step()
        self.log()

    def put(self, name, data=b"bytes"):
        self.client.put_object(Bucket="box", Key=name, Body=data)

    def stored(self, prefix):
        return [each["Key"] for each in self.client.list_objects_v2(Bucket="box", Prefix=prefix).get("Contents", [])]

    def odd_names(self):
        """Each file can be read, renamed and deleted, whatever its name."""
        names = ["Ж" * 130, "/lead", "report", "report/1", "../up"]
        for name in names:
            self.put(f"odd/{name}", name.encode())
        for name in ("x" * 1100, "y" * 1100 + "/1"):  # S3 takes no key of this length
            self.dfs("put", "-", f"box/odd/{name}", data=name.encode())
            names.append(name)
        odd = self.box / "odd"
        found = [Path(folder, name).read_text() for folder, _, files in os.walk(odd) for name in files]
        self.assertEqual(sorted(found), sorted(names))
        self.refused(errno.ENAMETOOLONG, (odd / ("Ж" * 131)).touch)

        outlast_cache()  # so that substitutes are looked up
        (substitute,) = odd.glob("report~*")
        substitute.rename(odd / "mended")
        self.assertEqual(self.dfs("cat", "box/odd/mended"), "report")
        shutil.rmtree(odd)
        self.assertEqual(self.stored("odd/"), [])

    def unicode_forms(self):
        """Both forms are one name, which keeps its stored spelling.  Neither outlasts a rename by the other."""
        self.put(f"{DECOMPOSED}/{DECOMPOSED}", b"first")
        folder = self.box / COMPOSED
        self.assertEqual((self.box / DECOMPOSED / DECOMPOSED).read_bytes(), b"first")
        (folder / COMPOSED).rename(folder / "former")
        self.assertFalse((folder / DECOMPOSED).exists())

        subprocess.run(["touch", folder / DECOMPOSED], check=True)
        (folder / "former").rename(folder / COMPOSED)
        with (folder / COMPOSED).open("ab") as file:
            file.write(b" again")
        self.assertEqual(self.stored("caf"), [f"{DECOMPOSED}/{DECOMPOSED}"])
        self.assertEqual((folder / DECOMPOSED).read_bytes(), b"first again")
        (folder / DECOMPOSED).unlink()
        self.assertFalse((folder / COMPOSED).exists())
        folder.rmdir()

    def both_forms(self):
        """A program that brings both forms of a name stores two files or folders, however it makes them."""
        folder = self.box / "both"
        folder.mkdir()
        for form in COMPOSED, DECOMPOSED:
            (folder / f"{form}.written").write_text(form)
            (folder / "temporary").write_text(form)
            (folder / "temporary").rename(folder / f"{form}.renamed")
            (folder / form).mkdir(exist_ok=True)
            (folder / form / "inner").write_text(form)
        for form in COMPOSED, DECOMPOSED:
            for name in f"{form}.written", f"{form}.renamed", f"{form}/inner":
                self.assertEqual(self.client.get_object(Bucket="box", Key=f"both/{name}")["Body"].read(), form.encode())

    def folder_times(self):
        """A change by S3 shows, even right after one by the mount, and at the root.  The mount's own shows once."""
        folders = [self.box / name for name in ("films", "quiet", "set")]
        for folder in folders:
            folder.mkdir()
            os.utime(folder, (7, 7))
            (folder / "a").write_bytes(b"film")
        os.utime(self.box / "set", (7, 7))
        folders.append(self.box.parent)
        before = [each.stat().st_mtime_ns for each in folders]
        self.put("films/b")
        self.client.create_bucket(Bucket="other")
        outlast_cache()

        def has_changed():
            return [each.stat().st_mtime_ns != time for each, time in zip(folders, before, strict=True)]

        self.until(lambda: has_changed()[::3] == [True, True], "the new times")  # `stat` waits only a second for them
        self.assertEqual(has_changed(), [True, False, False, True])

    def early_times(self):
        (early := self.box / "early").mkdir()
        (early / "closed").touch()
        with (early / "open").open("wb", 0) as file:
            file.write(b"photo")
            for name in ("early/closed", "early/open", "set"):
                os.utime(self.box / name, ns=(0, YEAR_1965_NS))
        other = self.mount("b") / "box"
        times = [(other / name).stat().st_mtime_ns for name in ("early/closed", "early/open", "set")]
        self.assertEqual(times, [YEAR_1965_NS] * 3)

        local = Path(self.folder, "local")
        self.dfs("sync", "dfs:box/early", str(local))
        self.dfs("sync", str(local), "dfs:box/again")
        self.assertEqual([(each / "open").stat().st_mtime_ns for each in (local, other / "again")], [YEAR_1965_NS] * 2)

    def move_into_quota(self):
        self.dfs("quota", "set", "other", "5B")
        self.refused(errno.EDQUOT, os.rename, self.box / "films", self.box.parent / "other/films")
        self.assertEqual(self.stored("films/"), ["films/", "films/a", "films/b"])
