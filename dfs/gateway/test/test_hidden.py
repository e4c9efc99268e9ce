"""What a reader of a file must not get with it: tags that a policy denies, and the bytes around an excerpt."""

import json

from attrs import evolve

from dfs.chunkserver.store.store import ChunkStore
from dfs.chunkserver.transfer import get
from dfs.client.s3_formats.s3_metadata import tags_of
from dfs.gateway.test.attempts import policy, statement
from dfs.gateway.test.simulated import BOX
from dfs.gateway.test.test_rights import ANN, RightsCase
from dfs.protocol.blocks import cut_blocks
from dfs.protocol.errors import BadRequest, FileExists, PreconditionFailed
from dfs.protocol.messages import Source
from dfs.protocol.security.partial_grants import window_of
from dfs.protocol.values import Properties

EXCERPT = b"for readers"
WHOLE = b"secret " + EXCERPT + b" secret"


class TagTests(RightsCase):
    def setUp(self):
        super().setUp()
        for key in "hidden", "shown":
            self.s3.put_object(**BOX, Key=key, Body=b"x", Tagging="owner=bob", Metadata={"z": "1"})

    def deny(self):
        self.ann(statement("*", "*"), statement("GetObjectTagging", "box/hidden*", effect="Deny"))
        return self.direct(self.login)

    def test_answers(self):
        """No answer about a file has its tags, be it to a read or to a change."""
        fs = self.deny()
        self.assertEqual(tags_of(self.do(fs.stat("box/shown")).properties), [("owner", "bob")])
        answers = [
            self.do(fs.stat("box/hidden")),
            self.do(fs.open("box/hidden")).info,
            *self.do(fs.folders.page("box/hidden")).files,
            self.do(fs.set_properties("box/hidden", Properties().changed({"z": "1"}))),
        ]
        self.assertEqual([(each.properties.get("z"), tags_of(each.properties)) for each in answers], [("1", [])] * 4)

    def test_bucket_policy(self):
        """A bucket's Deny hides them too."""
        self.ann(statement("*", "*"))
        denial = statement("GetObjectTagging", "box/*", effect="Deny", Principal="*")
        self.s3.put_bucket_policy(**BOX, Policy=policy(denial))
        self.assertEqual(tags_of(self.do(self.direct(self.login).stat("box/hidden")).properties), [])

    def test_console(self):
        """The details of a file obey the user's policy and the bucket's."""
        self.deny()
        console = self.console(ANN)

        def shown(key):
            return json.loads(console(f"GET details?name=box/{key}").content)["tags"]

        self.assertEqual((shown("hidden"), shown("shown")), ([], [["owner", "bob"]]))
        denial = statement("GetObjectTagging", "box/*", effect="Deny", Principal="*")
        self.s3.put_bucket_policy(**BOX, Policy=policy(denial))
        self.assertEqual(shown("shown"), [])

    def test_change(self):
        """A change of other properties succeeds, and keeps the tags that its sender never saw."""
        fs = self.deny()
        for mode, is_checked in (0o600, True), (0o640, False):
            seen = self.do(fs.stat("box/hidden")).properties
            self.do(fs.set_properties("box/hidden", evolve(seen, mode=mode), former=seen if is_checked else None))
            stored = self.do(self.fs.stat("box/hidden")).properties
            self.assertEqual((stored.mode, tags_of(stored)), (mode, [("owner", "bob")]))
        self.assertRaises(PreconditionFailed, self.do, fs.set_properties("box/hidden", seen, former=seen))


class ExcerptTests(RightsCase):
    def setUp(self):
        super().setUp()
        self.s3.put_object(**BOX, Key="whole", Body=WHOLE)
        self.s3.create_bucket(Bucket="open")

    def chunk_ids(self, name):
        return [chunk.chunk_id for chunk in self.do(self.fs.chunks(self.do(self.fs.stat(name))))]

    def copy_range(self, source, first, last):
        """Make open/a from a range of an object in the other bucket, by UploadPartCopy."""
        target = {"Bucket": "open", "Key": "a"}
        upload = target | {"UploadId": self.s3.create_multipart_upload(**target)["UploadId"]}
        copied = {"CopySource": BOX | source, "CopySourceRange": f"bytes={first}-{last}"}
        etag = self.s3.upload_part_copy(**upload, **copied, PartNumber=1)["CopyPartResult"]["ETag"]
        self.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": etag}]})

    def test_compose(self):
        """A range shares the chunks of its source, also in another bucket.  Its reader gets a grant for the range."""
        self.do(self.fs.copy(Source("box/whole", offset=7, length=len(EXCERPT)), "open/a"))
        self.assertEqual(self.chunk_ids("open/a"), self.chunk_ids("box/whole"))
        s3 = self.ann(statement("GetObject", "open/*"))
        fs = self.direct(self.login)
        (chunk,) = self.do(fs.chunks(self.do(fs.stat("open/a"))))
        self.assertEqual(window_of(chunk.grant, 0), (7, 7 + len(EXCERPT)))
        self.assertEqual(self.do(fs.read("open/a")), EXCERPT)
        self.assertEqual(s3.get_object(Bucket="open", Key="a")["Body"].read(), EXCERPT)

    def test_properties(self):
        """An excerpt has those of its source, except the ones that describe the source's bytes."""
        self.s3.put_object(**BOX, Key="whole", Body=WHOLE, Metadata={"md5chksum": "of the whole", "z": "1"})
        self.do(self.fs.copy(Source("box/whole", offset=7), "open/a"))
        self.assertEqual(self.s3.head_object(Bucket="open", Key="a")["Metadata"], {"z": "1"})

    def test_refusals(self):
        """They are those of any copy, and leave no upload behind."""
        for source, target, error in (
            (Source("box/whole", offset=7, length=100), "open/a", BadRequest),
            (Source("box/whole", offset=100), "open/a", BadRequest),
            (Source("box/whole", version=1 << 40, offset=7), "open/a", PreconditionFailed),
            (Source("box/whole", offset=7), "open/", FileExists),
        ):
            self.assertRaises(error, self.do, self.fs.multipart.compose([source], target, 0, None))
        self.assertEqual(self.do(self.fs.multipart.list()), [])

    def test_part_of_a_version(self):
        """UploadPartCopy reads the version that it names."""
        self.s3.put_bucket_versioning(**BOX, VersioningConfiguration={"Status": "Enabled"})
        version_id = self.s3.put_object(**BOX, Key="v", Body=WHOLE)["VersionId"]
        self.s3.put_object(**BOX, Key="v", Body=bytes(100))
        self.copy_range({"Key": "v", "VersionId": version_id}, 7, 17)
        self.assertEqual(self.do(self.fs.read("open/a")), EXCERPT)

    def read_excerpt(self):
        """Read an excerpt with a partial grant.  It is small, so it is first asked for in a batch."""
        self.do(self.fs.copy(Source("box/whole", offset=7, length=len(EXCERPT)), "open/a"))
        self.ann(statement("GetObject", "open/*"))
        return self.do(self.direct(self.login).read("open/a"))

    def test_batch_of_other_bytes(self):
        """A reader who cannot compute a chunk's hash still notices a replica that has other bytes."""

        async def get_small(store, refs, limit):
            return [memoryview(WHOLE.upper()) for _ in refs]

        self.patch(ChunkStore, "get_small", get_small)
        self.assertEqual(self.read_excerpt(), EXCERPT)

    def test_batch_damaged_on_its_way(self):
        """It also notices bytes that changed after the server had checked them."""

        def damaged(content, offset):
            (block,) = cut_blocks(content, offset)
            return [evolve(block, pieces=(memoryview(WHOLE.upper()),))]

        self.patch(get, "cut_blocks", damaged)
        self.assertEqual(self.read_excerpt(), EXCERPT)
