"""A restored file shows S3 clients and the mount what its source did."""

import hashlib

from attrs import evolve

from dfs.client.backup.target.state import STATE, StateDamaged, decode
from dfs.client.s3_formats import s3_metadata
from dfs.client.s3_formats.s3_metadata import properties_of
from dfs.client.sync import objects
from dfs.client.sync.test.services import ALL_LIMITS, AMAZON
from dfs.client.sync.test.test_services import PART, TARGET, ServiceCase
from dfs.protocol.values import CHECKSUM, ETAG, Properties

OWNER = "dfs.owner"
HOME = Properties(7, 0o700).changed({OWNER: "1000:1000"})


class IdentityTests(ServiceCase):
    def setUp(self):
        super().setUp()
        self.do(self.fs.folders.make("a", HOME))
        self.put("page.html", properties=Properties(5, 0o644))
        self.do(self.fs.upload(b"", "a/empty.css", replication=1, properties=Properties(5, 0o644)))
        self.by_s3("untyped.html", hashlib.md5(b"untyped.html", usedforsecurity=False).hexdigest())
        self.world.run(5.0)

    def by_s3(self, path, etag, checksum=None, **more):
        self.put(path, properties=lambda: Properties().changed({ETAG: etag, CHECKSUM: checksum}), **more)

    def add_others(self):
        """Files whose identity 0.6.0 could not give back."""
        self.by_s3("summed", "1" * 32, "CRC32:AAAAAA==")
        self.by_s3("parts", f"{'2' * 32}-7", "SHA256:AAAA-7", content=bytes(2 * PART))
        self.put("chunks.png", content=bytes(150_000), chunk_size=1 << 16)
        self.put("log.txt")
        self.do(self.fs.upload(b"more", "a/log.txt", append=True, replication=1))
        self.world.run(5.0)

    def shown(self, folder):
        """S3's headers and the values of ``stat``, by path.  Of the folder itself S3 shows only the time."""

        async def read():
            found = {}
            async for info in self.fs.list(folder):
                properties = properties_of(info)
                headers = s3_metadata.to_headers(info)
                stat = properties.mode, properties.get(OWNER), properties.modified_ns or info.created_ms * 10**6
                found[info.name.removeprefix(folder)] = headers | {"checksum": properties.get(CHECKSUM), "stat": stat}
            return found

        return self.do(read())

    def assert_comes_back(self, copy, flags=""):
        """Into a new folder, twice; and the folder that has the files finds nothing in the way."""
        self.world.run(5.0)
        for folder in ("c", "c"):
            self.mirror(f"restore {copy} dfs:{folder} {flags}")
            self.assertEqual(self.shown("c/"), self.shown("a/"))
        self.mirror(f"restore {copy} dfs:a {flags}")

    def test_from_a_service(self):
        """Type, ETag, checksum, time of upload, and the top folder's mode and owner come back from a bucket."""
        self.add_others()
        self.serve(ALL_LIMITS)
        self.run_once()
        self.assert_comes_back(TARGET)
        self.assertEqual(self.shown("c/")["page.html"]["Content-Type"], "text/html")
        self.assertEqual(self.shown("c/")["untyped.html"]["Content-Type"], s3_metadata.DEFAULT_TYPE)

    def test_from_a_cluster(self):
        """They come back from a cluster too, also those of a file that is composed of others."""
        self.add_others()
        self.round()
        self.assert_comes_back("dfs:b", "--from admin")
        self.mirror("check m dfs:b --from reader --quick")

    def test_locked_file_is_the_same(self):
        """A restore does not take a file for another one because the copy has saved its lock."""
        self.put("locked", properties=Properties(5, 0o644).changed({objects.LOCK: "0 0 1"}))
        self.serve(AMAZON)
        self.round()
        self.run_once()
        self.do(self.fs.set_properties("a/locked", Properties(5, 0o644)))
        self.mirror(f"restore {TARGET} dfs:a")
        self.mirror("restore dfs:b dfs:a --from admin")

    def test_promoted(self):
        """A promoted folder gets the mode and the owner of its source."""
        self.do(self.fs.folders.make("b"))
        self.round()
        self.assertEqual(self.shown("b/")[""]["stat"][:2], (0, ""))
        self.mirror("promote dfs:b --yes")
        self.assertEqual(self.shown("b/")[""]["stat"], (0o700, "1000:1000", 7))

    def test_own_marker_stays(self):
        """A restore leaves the mode that the owner has given the folder."""
        self.round()
        self.do(self.fs.folders.make("c", Properties(9, 0o750)))
        self.mirror("restore dfs:b dfs:c --from admin")
        self.assertEqual(self.shown("c/")[""]["stat"], (0o750, "", 9))

    def test_damaged_marker(self):
        """A state whose marker cannot be used counts as damaged."""
        self.round()
        stored = self.do(self.fs.read(f"b/{STATE}"))
        for sound, damaged in (b'"mode": 448', b'"mode": -1'), (b'"1000:1000"', b"1"), (b'"uploaded"', b'"other"'):
            self.assertRaises(StateDamaged, decode, stored.replace(sound, damaged), "")

    def test_records_of_0_6_0(self):
        """They are not copied again, and give back the type and the ETag of small files."""
        self.serve(AMAZON)
        self.delete("kept", "old", "gone")
        former = self.patch(objects, "FORMS", [evolve(each, has_identity=False) for each in objects.FORMS])
        self.run_once()
        former.restore()
        self.assertEqual(self.mirror(f"check m {TARGET} --quick")["same"], 3)

        self.world.run(5.0)
        self.mirror(f"restore {TARGET} dfs:c")
        source, restored = self.shown("a/"), self.shown("c/")
        for path in ("page.html", "empty.css"):  # their time of upload was not recorded
            source[path]["Last-Modified"] = restored[path]["Last-Modified"]
        self.assertEqual(restored, source)

    def test_same_bytes_with_another_checksum(self):
        """A file that was uploaded again in another way is copied again."""
        self.serve(AMAZON)
        self.run_once()
        self.by_s3("untyped.html", "3" * 32, "CRC32:AAAAAA==")
        self.run_once()
        self.assert_comes_back(TARGET)

    def test_replaced_bytes(self):
        """An object that has other bytes than its record says does not get the file's ETag and checksum."""
        self.by_s3("summed", "1" * 32, "CRC32:AAAAAA==")
        self.serve(AMAZON)
        self.run_once()
        stored = self.service.objects()["p/summed"]
        stored.body = b"edited"
        stored.etag = hashlib.md5(stored.body, usedforsecurity=False).hexdigest()
        self.mirror(f"restore {TARGET} dfs:c")
        shown = self.shown("c/")["summed"]
        self.assertEqual((shown["ETag"], shown["checksum"]), (f'"{stored.etag}"', ""))

    def test_sync_keeps_the_type(self):
        """A page that `dfs sync` takes to a bucket and back is still a page."""
        self.serve(AMAZON)
        self.sync("dfs:a", TARGET)
        self.sync(TARGET, "dfs:c")
        self.assertEqual(self.shown("c/")["page.html"]["Content-Type"], "text/html")
