"""What a real kernel keeps for long is recalled when it changes."""

import os
from pathlib import Path

from dfs.mount.test.functional.mounts import MountCase, outlast_cache

NAMES = [f"{number:03}".ljust(200, "x") for number in range(400)]  # more than two calls of getdents bring


class KernelCacheTests(MountCase):
    def test_changes_from_elsewhere(self):
        """Listings, attributes and pages that the kernel keeps follow the changes of others."""
        self.client = self.s3(self.gateway_url)
        self.client.create_bucket(Bucket="box")
        self.box = self.mount("a") / "box"
        for step in (
            self.listings,
            self.rewind,
            self.recalls,
            self.identities,
            self.listing_beside_deletes,
            self.reopening,
        ):
            step()
        self.log()

    def put(self, name, data=b"first"):
        self.client.put_object(Bucket="box", Key=name, Body=data)

    def listings(self):
        """A listing and an ``open`` see a change at once, although the kernel has the former listing and pages."""
        folder = self.box / "listed"
        self.put("listed/a")
        for _ in range(3):
            self.assertEqual((os.listdir(folder), (folder / "a").read_bytes()), (["a"], b"first"))
        self.put("listed/a", b"other")
        self.assertEqual((folder / "a").read_bytes(), b"other")
        self.put("listed/b")
        self.assertEqual(os.listdir(folder), ["a", "b"])
        self.client.delete_object(Bucket="box", Key="listed/a")
        self.assertEqual(os.listdir(folder), ["b"])

    def rewind(self):
        """A rewind shows a new file, also where the handle's first pass came from the kernel's listing."""
        folder = self.box / "rewound"
        self.put("rewound/a")
        self.assertEqual(os.listdir(folder), ["a"])
        outlast_cache()  # the kernel releases that handle in the background
        descriptor = os.open(folder, os.O_RDONLY)
        self.addCleanup(os.close, descriptor)
        self.assertEqual(os.listdir(descriptor), ["a"])
        (folder / "b").touch()
        self.assertEqual(os.listdir(descriptor), ["a", "b"])

    def recalls(self):
        """``stat`` and the rewind of an open folder see a change within a second, without a listing or an ``open``."""
        folder = self.box / "lent"
        for name in ("deleted", "replaced", "hidden"):
            self.put(f"lent/{name}")
        descriptor = os.open(folder, os.O_RDONLY)
        self.addCleanup(os.close, descriptor)
        self.assertEqual([entry.stat().st_size for entry in os.scandir(descriptor)], [5, 5, 5])

        self.client.delete_object(Bucket="box", Key="lent/deleted")
        self.put("lent/replaced", b"a longer one")
        self.put("lent/hidden/below")
        outlast_cache()
        self.assertEqual((folder / "replaced").stat().st_size, 12)
        self.assertEqual(((folder / "deleted").exists(), (folder / "hidden").is_dir()), (False, True))
        self.assertNotIn("deleted", os.listdir(descriptor))

    def identities(self):
        """A recall makes the kernel forget a file.  It keeps its ``st_ino`` all the same, whoever has changed it."""
        folder = self.box / "same"
        self.put("same/replaced")
        (folder / "own").write_bytes(b"first")
        before = {entry.name: entry.stat().st_ino for entry in os.scandir(folder)}

        (folder / "own").chmod(0o600)
        self.put("same/replaced", b"second")
        outlast_cache()
        self.assertEqual({name: (folder / name).stat().st_ino for name in ("own", "replaced")}, before)

    def listing_beside_deletes(self):
        """A program that deletes while it reads the kernel's listing meets each name once, whoever else lists."""
        local = Path(self.folder, "many")
        local.mkdir()
        for name in NAMES:
            (local / name).touch()
        self.dfs("put", "-r", "many", "box/many")
        folder = self.box / "many"
        self.assertEqual(os.listdir(folder), NAMES)

        met = []
        with os.scandir(folder) as entries:
            for entry in entries:
                met.append(entry.name)
                if len(met) % 100 == 1:
                    os.unlink(entry.path)
                    self.assertNotIn(entry.name, os.listdir(folder))
                if len(met) == 2:
                    outlast_cache()  # so the kernel's listing is dropped in the middle
        self.assertEqual(met, NAMES)

    def reopening(self):
        """Samba finds a file with O_PATH, and opens it through /proc, where the kernel cannot look its name up again.
        It can write a file that was just replaced or deleted elsewhere.
        """
        path = self.box / "reopened"

        def reopen_after(change):
            path.write_bytes(b"first")
            found = os.open(path, os.O_PATH)
            self.addCleanup(os.close, found)
            change()
            return open(f"/proc/self/fd/{found}", "r+b", buffering=0)

        def delete():
            self.client.delete_object(Bucket="box", Key="reopened")

        def stored():
            return self.client.get_object(Bucket="box", Key="reopened")["Body"].read()

        with reopen_after(lambda: self.put("reopened", b"a longer one")) as file:
            self.assertEqual(os.fstat(file.fileno()).st_size, 12)
            file.write(b"A")
        self.assertEqual(stored(), b"A longer one")

        with reopen_after(delete) as file:
            file.truncate(0)
            file.write(b"again")
        self.assertEqual((stored(), path.read_bytes()), (b"again", b"again"))

        reopen_after(delete).close()
        self.assertNotIn("reopened", os.listdir(self.box))
