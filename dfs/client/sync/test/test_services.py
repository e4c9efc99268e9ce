"""Mirror, check, restore and sync between a simulated cluster and the stand-in for rented S3 services."""

import gzip
import hashlib
import os
import re
from collections import Counter
from itertools import product
from random import Random
from types import SimpleNamespace

from attrs import evolve
from botocore.loaders import create_loader
from botocore.session import Session
from twisted.internet.defer import execute

from dfs.client.backup.target.state import STATE
from dfs.client.backup.test.test_rounds import MirrorCase
from dfs.client.errors import DFSError
from dfs.client.s3_formats.s3_metadata import S3, properties_of
from dfs.client.sync import boto_service, bucket, objects, sender, sides
from dfs.client.sync.observer import SyncObserver
from dfs.client.sync.options import SyncOptions
from dfs.client.sync.test import services
from dfs.client.sync.test.services import ALL_LIMITS, AMAZON, StandIn, Stored
from dfs.protocol.values import MAX_OWN, TAG, XATTRS, Properties
from dfs.runtime.errors import CommandFailed

PART = 1000
OBJECT_FAULTS = 100  # of a seeded sample.  Raise these two to try all
BUCKET_FAULTS = 5
TARGET = "s3://backup/p"
LOADER = create_loader()  # it caches the model of S3, which takes most of the time of a command

PACKED = gzip.compress(b"text " * 99, mtime=0)
TAGGED = {f"{TAG}year": "2026 é", "who": "me", f"{S3}cache-control": "no-cache"}
FILES = {
    "tagged": (b"invoice", TAGGED),
    "sp ace+%2F?#&é😀": (b"name", {}),
    "empty": (b"", {f"{TAG}empty": ""}),
    "parts": (Random(1).randbytes(2 * PART + 1), TAGGED),
    "packed": (PACKED, {f"{S3}content-encoding": "gzip"}),
    "not-packed": (b"plain", {f"{S3}content-encoding": "gzip", f"{S3}cache-control": "max-age=1"}),
    "encoded": (b"1", {"word": "=?UTF-8?B?YQ==?=", "Umlaut": "ü", "lines": "a\nb", "mtime": "noon"}),
    "expired": (b"2", {f"{S3}expires": "0"}),
    "reserved": (b"3", {"b2-mine": "1", "k" * 60: "long"}),
    "wordy": (b"4", {"note": Random(2).randbytes(750).hex()}),
    "wordier": (b"5", {"note": "many words " * 600} | TAGGED),
}

ELEMENTS = "Key", "Size", "ETag", "LastModified", "IsTruncated", "UploadId", "Value", "Status", "VersionId"
BAD_VALUES = None, "", "é?", "-1", "9" * 30
BAD_ANSWERS = [
    *(services.Answer(status, body=b"<html>Sorry<br></html>") for status in (200, 400, 403, 501, 502)),
    *(services.Answer(status, {"content-length": "0"}) for status in (200, 500)),
    *(services.error(*each) for each in services.WASABI_ERRORS),
]


def faults_of(answer):
    """All ways to spoil an answer: a header or an element is missing or malformed, or the whole is something else."""
    elements = [name for name in ELEMENTS if f"<{name}>".encode() in answer.body]
    return [*product([*answer.headers, *elements], BAD_VALUES), *(("", n) for n in range(len(BAD_ANSWERS)))]


def spoiled(answer, fault):
    name, value = fault
    if not name:
        return evolve(BAD_ANSWERS[value], headers=dict(BAD_ANSWERS[value].headers))
    if name in ELEMENTS:
        element = "" if value is None else f"<{name}>{value}</{name}>"
        body = re.sub(f"<{name}>.*?</{name}>", element, answer.body.decode(), count=1).encode()
        return evolve(answer, body=body, headers=answer.headers | {"content-length": str(len(body))})
    headers = answer.headers | {name: value}
    return evolve(answer, headers={name: value for name, value in headers.items() if value is not None})


def kind_of(request):
    return request.method, request.key.endswith(STATE), *sorted(request.query.keys() - {"prefix", "encoding-type"})


class ServiceCase(MirrorCase):
    """Its folder a/ has the files kept, old and gone, and the mirror m."""

    def setUp(self):
        super().setUp()
        inline = SimpleNamespace(run=execute, stop=lambda: None)
        self.patch(sides, "PoolThreads", lambda reactor, size: inline)
        self.patch(boto_service, "Session", self.session)
        self.patch(sender, "PART_SIZE", PART)

    def session(self, **arguments):
        session = Session(**arguments)
        del LOADER.search_paths[2:]  # boto3 adds its own for each session
        session.register_component("data_loader", LOADER)
        return session

    def serve(self, profile, **changes):
        self.service = StandIn(evolve(profile, min_part=PART, **changes), clock=self.host.runtime.wall_time)
        self.addCleanup(self.service.stop)
        environment = {
            "AWS_CONFIG_FILE": os.devnull, "AWS_SHARED_CREDENTIALS_FILE": os.devnull, "AWS_MAX_ATTEMPTS": "1",
            "AWS_EC2_METADATA_DISABLED": "true", "AWS_ENDPOINT_URL": self.service.url, "no_proxy": "*",
            "AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secret",
        }  # fmt: skip
        self.patch(os, "environ", environment)

    def store(self, files):
        for path, (content, own) in files.items():
            properties = Properties(5, 0o640, "text/x-mine").changed(own)
            self.do(self.fs.upload(content, f"a/{path}", replace=True, replication=1, properties=properties))

    def files(self, folder):
        """The bytes and the properties of each file."""

        async def read():
            return {
                info.name.removeprefix(folder): (await self.fs.read(info.name), objects.essence(properties_of(info)))
                async for info in self.fs.list(folder)
                if info.name != folder
            }

        return self.do(read())

    def run_once(self, code=0):
        return self.mirror(f"run m {TARGET} --once", code)

    def sync(self, source, target):
        """Returns the names that were copied, and those that failed."""
        ends = []
        observer = SyncObserver()
        observer.ended = ends.append
        options = SyncOptions(source, target)
        options = evolve(options, transfer=evolve(options.transfer, replication=1))
        self.do(sides.sync(self.fs, options, self.host.runtime, observer))
        ends = [end for end in ends if not end.skipped]
        return [{end.name[2:] for end in ends if bool(end.error) is failed} for failed in (False, True)]

    def attempt(self, words):
        """The exit code of a command of `dfs mirror`.  A Python error fails the test."""
        try:
            return self.world.run_until(self.begin(words), 300)
        except (DFSError, CommandFailed) as error:
            return error.exit_code

    def uploads(self):
        return Counter(each.key for each in self.service.seen if each.method == "PUT" and STATE not in each.key)

    def assert_restores(self, folder="b/"):
        self.mirror(f"check m {TARGET}")
        self.mirror(f"restore {TARGET} dfs:{folder}")
        self.assertEqual(self.files(folder), self.files("a/"))


class ProfileTests(ServiceCase):
    def round_trip(self, profile):
        """Mirror, check, restore and sync bring every file back with all its properties."""
        self.serve(profile, page=5)
        self.store(FILES)
        self.run_once()
        self.delete("gone")
        self.store({"tagged": (b"invoice", {f"{TAG}year": "2027"})})
        self.run_once()
        self.assert_restores()

        self.assertEqual(self.sync("dfs:a", TARGET), [set(), set()])
        self.assertEqual(self.sync(TARGET, "dfs:c")[1], set())
        self.assertEqual({path: each for path, each in self.files("c/").items() if path != STATE}, self.files("a/"))
        shown = self.service.objects()["p/tagged"]
        self.assertEqual(shown.headers["content-type"], "text/x-mine")
        self.assertEqual(shown.tags, [("year", "2027")] * profile.has_tags)

    def test_amazon(self):
        """Files come back exactly, and other clients see their tags.  Wasabi differs only in its errors."""
        self.round_trip(AMAZON)

    def test_r2(self):
        """All comes back from a service with the limits of Cloudflare R2."""
        self.round_trip(services.R2)

    def test_b2(self):
        """All comes back from a service with the limits of Backblaze B2."""
        self.round_trip(services.B2)

    def test_gcs(self):
        """All comes back from a service with the limits of Google Cloud Storage."""
        self.round_trip(services.GCS)

    def test_all_limits(self):
        """All comes back from a service that has all their limits at once."""
        self.round_trip(ALL_LIMITS)

    def test_tags_are_refused_once(self):
        """Only the first tagged file is sent twice to a service without tags."""
        self.serve(services.B2)
        self.store({f"t{number}": (b"x", TAGGED) for number in range(5)})
        self.mirror(f"run m {TARGET} --once --parallel 1")
        self.assertEqual(Counter(self.uploads().values()), {1: 7, 2: 1})

    def test_long_tags(self):
        """Tags that do not fit the metadata are stored where there are tags.  Elsewhere only that name is refused."""
        tags = {f"{TAG}{number}": Random(number).randbytes(128).hex() for number in range(10)}
        self.store({"long": (b"x", tags)})
        self.serve(AMAZON)
        self.run_once()
        self.assert_restores()

        self.serve(ALL_LIMITS)
        self.attempt(f"run m {TARGET} --once")
        self.assertEqual(self.status().refused, 1)
        self.assertEqual(self.service.objects().keys(), {"p/kept", "p/old", "p/gone", f"p/{STATE}"})

    def test_long_xattrs(self):
        """Extended attributes that do not fit are left out, and the file is not.  Each command says so."""
        long = {XATTRS: "1." + Random(0).randbytes(2700).hex(), "who": "me"}
        self.store({"long": (b"x", long), "parts": (bytes(PART + 1), long), "short": (b"y", {XATTRS: "1.AAAA"})})
        self.serve(AMAZON)
        for words in (f"run m {TARGET} --once", f"check m {TARGET}", f"restore {TARGET} dfs:back"):
            before = len(self.errors.getvalue())
            self.mirror(words)
            named = re.findall(r"/(\w+) lacks its extended attributes", self.errors.getvalue()[before:])
            self.assertEqual(sorted(named), ["long", "parts"], words)

        self.store({"long": (b"x", {"who": "me"}), "parts": (bytes(PART + 1), {"who": "me"})})
        self.assertEqual(self.files("back/"), self.files("a/"))

    def test_writes_are_spaced(self):
        """No key is written twice within the gap, not even by two processes."""
        self.serve(ALL_LIMITS)
        self.run_once()
        self.put("old", content=b"new")
        self.run_once()
        self.assertEqual(self.service.hasty, [])

    def test_other_spelling(self):
        """At R2, a rename to an equal name does not delete the copy, and two such names are both kept."""
        self.serve(services.R2)
        self.put("cafe\u0301")
        self.sync("dfs:a", TARGET)
        self.run_once()
        self.do(self.fs.rename("a/cafe\u0301", "a/caf\u00e9"))
        self.run_once()
        self.assert_restores()

        self.put("cafe\u0301", content=b"other")
        self.assertEqual(self.sync("dfs:a", TARGET), [set(), {"cafe\u0301"}])
        self.run_once()
        self.assert_restores("c/")
        self.assertEqual(self.service.objects()["p/caf\u00e9"].body, "cafe\u0301".encode())

    def test_no_past(self):
        """A restore of the past is refused where versions cannot be read, and does not bring the present instead."""
        for profile in (services.R2, services.GCS):
            self.serve(profile)
            self.run_once()
            self.world.run(2.0)
            with self.assertRaises(bucket.Refused) as caught:
                self.mirror(f"restore {TARGET} dfs:b --at 1s")
            self.assertIn("does not list versions", caught.exception.message)

    def test_edits_at_the_service(self):
        """A sync brings metadata and tags that were changed at the service.  A restore brings what was stored."""
        self.serve(AMAZON)
        self.store({"tagged": FILES["tagged"]})
        self.run_once()
        stored = self.service.objects()["p/tagged"]
        stored.tags = [("scanned", "yes")]
        stored.headers["x-amz-meta-who"] = "you"
        self.assert_restores()
        self.sync(TARGET, "dfs:c")
        expected = {f"{TAG}scanned": "yes", "who": "you", f"{S3}cache-control": "no-cache"}
        self.assertEqual(dict(self.files("c/")["tagged"][1][2]), expected)

    def test_damage_without_etag(self):
        """The record's MD5 finds changed bytes where the ETag says nothing, and its sum finds a changed record."""
        self.serve(AMAZON)
        self.run_once()
        stored = self.service.objects()
        for each in stored.values():
            each.etag = "opaque"
        stored["p/old"].body = b"OLD"
        stored["p/gone"].headers[objects.EXTRA] = stored["p/gone"].headers[objects.EXTRA].replace("mode=", "mode=1")
        self.assertEqual(self.sync(TARGET, "dfs:c"), [{"kept", STATE}, {"old", "gone"}])

    def test_lost_record(self):
        """A restore brings the bytes of an object that has lost its record, and names it."""
        self.serve(AMAZON)
        self.run_once()
        del self.service.objects()["p/old"].headers[objects.EXTRA]
        self.mirror(f"restore {TARGET} dfs:b")
        self.assertEqual(self.tree("b/"), self.tree("a/"))
        self.assertEqual(re.findall(r"([\w/]+) may lack its", self.out.getvalue() + self.errors.getvalue()), ["b/old"])

    def test_full_properties(self):
        """A file comes back although no further property fits."""
        self.serve(AMAZON)
        self.store({"full": (b"x", {f"k{number}": "v" for number in range(MAX_OWN)})})
        self.run_once()
        self.assert_restores()
        self.assert_restores()

    def test_objects_of_0_5_0(self):
        """They are not copied again, and come back with their tags and headers, also if the service unpacks them."""
        self.store({"packed": (PACKED, {f"{S3}content-encoding": "gzip"} | TAGGED)})
        stamp = objects.stamp_of(self.do(self.fs.stat("a/packed")))
        headers = {
            "content-type": "text/x-mine", "content-encoding": "gzip", "cache-control": "no-cache",
            "x-amz-meta-mtime": "0.000000005", "x-amz-meta-who": "me",
            "x-amz-meta-dfs-sync": f"stamp={stamp}&time=5&mode=416&type=text%2Fx-mine",
        }  # fmt: skip
        etag = hashlib.md5(PACKED, usedforsecurity=False).hexdigest()
        self.serve(ALL_LIMITS, has_tags=True)
        old = Stored("p/packed", PACKED, headers, [("year", "2026 é")], etag, time=self.service.clock())
        self.service.buckets["backup"]["p/packed"] = [old]
        self.run_once()
        self.assertNotIn("p/packed", self.uploads())
        self.assert_restores()


class BadAnswerTests(ServiceCase):
    def learn_faults(self, work, is_wanted):
        """Each fault of each kind of answer that ``work`` gets."""
        found = {}

        def note(request, answer):
            if is_wanted(request):
                found.update(dict.fromkeys(product([kind_of(request)], faults_of(answer))))
            return answer

        self.service.tamper = note
        work()
        return list(found)

    def spoil(self, fault_of):
        def tamper(request, answer):
            kind, fault = fault_of(request)
            return spoiled(answer, fault) if kind == kind_of(request) else answer

        self.service.tamper = tamper

    def test_answers_about_objects(self):
        """Whatever is wrong with the answers about one object, the others are copied, and none gets wrong bytes."""
        self.patch(bucket, "MAX_FAILURES", 10**6)
        self.serve(AMAZON)
        self.store({"tagged": FILES["tagged"], "parts": FILES["parts"]})

        def there_and_back():
            self.sync("dfs:a", "s3://backup/first")
            self.sync("dfs:a", "s3://backup/first")
            self.sync("s3://backup/first", "dfs:d")

        faults = self.learn_faults(there_and_back, lambda request: request.key.endswith(("tagged", "parts")))
        faults = Random(1).sample(faults, min(len(faults), OBJECT_FAULTS))
        plan = {f"p/{number}": each for number, each in enumerate(faults)}
        for key, (kind, _) in plan.items():
            has_parts = {"uploads", "uploadId", "partNumber"} & set(kind)
            self.store({key[2:]: FILES["parts" if has_parts else "tagged"]})
        source = self.files("a/")
        sound = {"kept", "old", "gone", "tagged", "parts"}

        def with_faults(method):
            self.spoil(
                lambda request: plan.get(request.key, (None, None)) if request.method in method else (None, None)
            )

        with_faults(("PUT", "POST"))
        copied, failed = self.sync("dfs:a", TARGET)
        self.assertEqual(copied | failed, source.keys())
        self.assertTrue(sound <= copied and failed)
        self.assertLessEqual({f"p/{path}" for path in copied}, self.service.objects().keys())
        with_faults(("HEAD",))
        self.run_once()

        with_faults(("GET", "HEAD"))
        self.assertNotEqual(self.attempt(f"restore {TARGET} dfs:b"), 0)
        restored = self.files("b/")
        self.assertLessEqual(sound, restored.keys())
        for path, (content, essence) in restored.items():
            self.assertEqual(content, source[path][0], plan.get(f"p/{path}"))
            if path in sound or plan[f"p/{path}"][1][0] != objects.EXTRA:  # without it, the object is like any other
                self.assertEqual(essence, source[path][1], plan.get(f"p/{path}"))

    def fail_writes(self, path, answer):
        def tamper(request, sound):
            if (request.method, request.key) != ("PUT", f"p/{path}"):
                return sound
            del self.service.buckets["backup"][request.key]
            return answer

        self.service.tamper = tamper

    def test_lasting_error_of_one_name(self):
        """The round finishes without that name, and a later one brings it.  At a full service nothing is deleted."""
        self.serve(AMAZON)
        self.run_once()
        self.put("odd name")
        self.delete("gone")
        for status, code in (507, "XMinioStorageFull"), (503, "SlowDown"), (403, "QuotaExceeded"):
            self.fail_writes("odd name", services.error(status, code))
            self.assertEqual(self.attempt(f"run m {TARGET} --once"), 5)
            self.assertIn("p/gone", self.service.objects())

        self.fail_writes("odd name", services.error(500, "InternalError"))
        result = self.run_once(1)
        self.assertEqual((result["finished"], result["refused"], result["deleted"]), (True, 1, 1))
        self.service.tamper = lambda request, answer: answer
        self.run_once()
        self.assert_restores()

    def test_state_needs_no_header(self):
        """A round ends although the answer with its state lacks any one header."""
        self.serve(AMAZON)
        self.run_once()
        for name in ("etag", "last-modified", "content-length", "date"):
            self.spoil(lambda request, name=name: (("GET", True), (name, None)))
            self.put(name)
            self.run_once()
            self.assertIn(f"p/{name}", self.service.objects())

    def test_answers_about_the_bucket(self):
        """A bad listing or state may end a command, but with a message.  The next one finds a sound copy."""
        self.serve(AMAZON)
        self.store({"parts": FILES["parts"]})
        commands = f"run m {TARGET} --once", f"check m {TARGET} --quick", f"restore {TARGET} dfs:c --force"
        faults = self.learn_faults(self.run_once, lambda request: not request.key or STATE in request.key)
        for fault in Random(2).sample(faults, min(len(faults), BUCKET_FAULTS)):
            self.spoil(lambda request, fault=fault: fault)
            for words in commands:
                self.attempt(words)
        self.spoil(lambda request: (None, None))
        self.run_once()
        self.assert_restores()
