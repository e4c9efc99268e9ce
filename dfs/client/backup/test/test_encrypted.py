"""An encrypted mirror, as dfs 0.8.0 has stored it, between a simulated cluster and the stand-in for S3 services."""

import json
from pathlib import Path
from random import Random

from attrs import evolve

from dfs.cli.errors import CommandFailed, UsageError
from dfs.cli.mirror import clusters
from dfs.client.backup.mirrors import Target
from dfs.client.backup.target import age_writer
from dfs.client.backup.target.state import STATE, State
from dfs.client.backup.target_words import OLDER_KEY
from dfs.client.backup.test.released import set_up_as_released
from dfs.client.backup.test.test_lost import lose_files
from dfs.client.errors import BadRequest
from dfs.client.past.times import show_time
from dfs.client.remote_file import RemoteFile
from dfs.client.sync import sender
from dfs.client.sync.bucket import is_note
from dfs.client.sync.test.services import ALL_LIMITS, AMAZON, Stored
from dfs.client.sync.test.test_line import PART, PARTS, LineCase, content
from dfs.client.sync.test.test_services import FILES, TARGET, ServiceCase
from dfs.protocol import messages as m
from dfs.protocol.security.backup_keys import BackupKey
from dfs.protocol.values import XATTRS


def encrypt(case):
    """Replace the mirror m with an encrypted one of all buckets.  Returns the file with its key."""
    case.do(case.fs.mirrors.remove("m"))
    target = Target(TARGET, case.service.url, "key", "secret")
    return key_file(case, set_up_as_released(case, "m", target, history=False).key)


def key_file(case, line):
    path = Path(case.mktemp())
    path.write_text(line)
    return path


class EncryptedCase(ServiceCase):
    PROFILE = AMAZON

    def setUp(self):
        super().setUp()
        self.serve(self.PROFILE, page=5)
        self.key = encrypt(self)

    def restore(self, source="a", folder="b", code=0, more=""):
        return self.mirror(f"restore {TARGET}/{source} dfs:{folder} --backup-key {self.key} {more}", code)

    def refusal(self, words):
        with self.assertRaises((CommandFailed, UsageError)) as caught:
            self.mirror(words)
        return str(caught.exception)

    def stored(self, path):
        return self.service.objects()[f"p/{path}"]

    def plant(self, path, stored):
        self.service.buckets["backup"].setdefault(f"p/{path}", []).append(evolve(stored, key=f"p/{path}"))

    def failures(self):
        documents = map(json.loads, self.errors.getvalue().splitlines())
        return dict(each["error"]["message"].split(": ", 1) for each in documents if "error" in each)


class StrictServiceTests(EncryptedCase):
    PROFILE = ALL_LIMITS

    def test_long_xattrs(self):
        """The extended attributes of a file or folder come back, although the service takes little metadata."""
        long = {XATTRS: "1." + Random(0).randbytes(2700).hex()}
        self.store({"long": (b"x", long), "folder/": (b"", long)})
        self.run_once()
        self.restore()
        self.assertEqual(self.files("b/"), self.files("a/"))

    def test_round_trip(self):
        """Files of every kind come back with their properties, and nothing of them shows at the target."""
        self.store(FILES | {"line\tbreak": (b"alias", {}), "folder/": (b"", {"owner": "somebody"})})
        self.run_once()
        self.delete("gone")
        self.store({"tagged": (b"invoice", {"who": "other"})})
        self.assertEqual(self.run_once()["files"], 1)
        self.assertEqual(self.mirror(f"check m {TARGET}")["same"], len(FILES) + 4)
        self.restore()
        self.assertEqual(self.files("b/"), self.files("a/"))
        self.assertEqual(self.restore()["files"], 0)

        sent = ascii([(each.headers, each.body) for each in self.service.seen])
        for word in ("invoice", "x-mine", "somebody", "many words", "many+words", "no-cache", "stamp", "settings"):
            self.assertNotIn(word, sent)


class RestoreTests(EncryptedCase):
    def test_tampering(self):
        """Each changed, cut, swapped, moved or planted object is named with its reason, and the others come back."""
        self.put("cut", "one", "two", "moved", "bodies")
        self.put("moved", folder="c/", content=b"other")
        self.put("flipped", content=Random(1).randbytes(5000))
        self.run_once()
        one, two, flipped = (self.stored(f"a/{path}") for path in ("one", "two", "flipped"))
        self.plant("a/one", two)
        self.plant("a/two", one)
        self.plant("a/moved", self.stored("c/moved"))
        self.plant("a/planted", Stored("", b"planted", etag="0" * 32))
        self.stored("a/cut").body = self.stored("a/cut").body[:-1]
        self.stored("a/bodies").body = self.stored("a/bodies").body[::-1]
        flipped.body = flipped.body[:-1] + bytes([flipped.body[-1] ^ 1])

        self.restore(code=6)
        self.assertEqual(self.tree("b/").keys(), {"kept", "old", "gone"})
        reasons = {"one": "swapped", "two": "swapped", "moved": "moved", "planted": "somebody else", "cut": "was cut"}
        reasons |= {"flipped": "damaged", "bodies": "damaged"}
        for path, reason in reasons.items():
            self.assertIn(reason, self.failures()[f"b/{path}"])

        found = self.mirror(f"check m {TARGET} --repair", 1)
        self.assertEqual((found["repaired"], found["extra"]), (6, 1))
        self.assertEqual(self.mirror(f"prune m {TARGET} --yes")["deleted"], 1)
        self.restore()
        self.assertEqual(self.tree("b/"), self.tree("a/"))

    def test_keys_and_states(self):
        """Another key, a state from another bucket and one that is not encrypted are refused before any file comes."""
        self.put("secret", folder="c/")
        self.run_once()
        wrong = key_file(self, BackupKey(bytes(32), True).line())
        for words in (f"restore {TARGET}/a dfs:b", f"restore {TARGET} --all", f"times {TARGET}", "times m/a", "test m"):
            self.assertIn("another backup key", self.refusal(f"{words} --backup-key {wrong}"))
        self.assertIn("holds an encrypted backup", self.refusal(f"times {TARGET}"))

        one_bucket = f"restore {TARGET}/a dfs:b --backup-key {self.key}"
        self.plant(f"a/{STATE}", self.stored(f"c/{STATE}"))
        self.assertIn("somebody has changed it", self.refusal(one_bucket))
        self.plant(f"a/{STATE}", Stored("", State("", "a/", "m", 1, 1, 1).encode()))
        self.assertIn("is not encrypted", self.refusal(one_bucket))
        self.plant(STATE, Stored("", State("", "*", "m", 1, 1, 1).encode()))
        for words in (f"restore {TARGET} --all --backup-key {self.key}", f"run m {TARGET} --once --take-over"):
            self.assertIn("is not encrypted", self.refusal(words))
        self.assertIn("is not encrypted", self.refusal("restore m/a dfs:b"))
        self.assertEqual(self.tree("b/"), {})

    def test_older_settings(self):
        """A bucket's former state, which may have made it public, is refused when it is put back."""
        self.put("secret", folder="c/")
        self.run_once()
        former = self.stored(f"c/{STATE}")
        self.world.run(5.0)
        earlier = show_time(int(self.service.clock() * 1000))
        self.world.run(5.0)
        self.put("newer", folder="c/")
        self.run_once()
        self.plant(f"c/{STATE}", evolve(former, time=self.service.clock(), version="planted"))

        everything = f"restore {TARGET} --all --backup-key {self.key}"
        for words in (f"test {TARGET} --backup-key {self.key}", everything):
            self.assertEqual(self.mirror(words, 1)["failed"], 1)
            self.assertIn("an older one", self.errors.getvalue())
        self.mirror(f"{everything} --at {earlier}")

        self.put("newest", folder="c/")
        self.run_once()
        self.mirror(everything)

    def test_bucket_as_folder(self):
        """A bucket's copy that was moved into another bucket is not taken for the folder of that name."""
        self.put("c/mine")
        self.put("secret", folder="c/")
        self.run_once()
        for path in ("c/secret", f"c/{STATE}"):
            self.plant(f"a/{path}", self.stored(path))
        self.assertIn("somebody has moved it", self.refusal("restore m/a/c dfs:b"))
        self.assertEqual(self.tree("b/"), {})

    def test_damaged_key_id(self):
        """The right key is not called a wrong one because of a flipped bit in the state's id of the key."""
        self.run_once()
        stored = self.stored(f"a/{STATE}")
        key_id = json.loads(stored.body)["key"].encode()
        stored.body = stored.body.replace(key_id, key_id[::-1])
        self.restore()

    def test_times_after_attack(self):
        """The earlier copies are listed, although a plain state has replaced the newest."""
        self.run_once()
        self.world.run(5.0)
        plain = State("", "a/", "m", 1, 1, 1).encode()
        self.plant(f"a/{STATE}", Stored("", plain, time=self.service.clock(), version="planted"))
        self.world.run(5.0)
        (found,) = self.do(self.fs.mirrors.times(f"{TARGET}/a", key=self.key.read_text()))
        self.restore(more=f"--at {found.at}")

    def test_past_and_lost(self):
        """One file comes back as of a listed time, and a lost one comes back without the backup key."""
        self.store({"wordier": FILES["wordier"]})
        self.run_once()
        self.world.run(5.0)
        self.put("old", content=b"newer")
        self.run_once()
        line = self.key.read_text()
        first, _ = self.do(self.fs.mirrors.times(f"{TARGET}/a", key=line))
        for path in ("old", "wordier"):
            self.restore(f"a/{path}", more=f"--at {first.at}")
        self.assertEqual(self.tree("b/"), {"old": b"old", "wordier": b"5"})

        lose_files(self, "a/old", "a/wordier")
        self.assertEqual(self.mirror(f"restore {TARGET}/a --lost")["files"], 2)
        self.assertEqual(self.tree("a/")["old"], b"newer")

    def test_by_name(self):
        """The mirror's name stands for its target, with the backup key and without."""
        self.run_once()
        for path, key in ("kept", ""), ("old", f"--backup-key {self.key}"):
            self.mirror(f"restore m/a/{path} dfs:b {key}")
            self.assertEqual(self.mirror(f"restore m --all {key}")["skipped"], 3)
            self.assertEqual(self.mirror(f"test m {key}")["read_files"], 3)
        self.assertEqual(self.tree("b/").keys(), {"kept", "old"})

    def test_moved_backup(self):
        """A backup that was moved as a whole is restored from its new place, and a removed file is noticed."""
        self.run_once()
        for key, stored in self.service.objects().items():
            if key != "p/a/gone":
                self.plant(f"moved/{key}", stored)
        self.assertEqual(self.restore("moved/p/a", code=1)["missing"], 1)
        self.assertEqual(self.tree("b/").keys(), {"kept", "old"})


class RunnerTests(EncryptedCase):
    def test_nothing_plain(self):
        """No runner copies the files as they are: not to a cluster, and not after a change."""
        self.assertIn("cannot have a target", self.refusal("run m dfs:b --to admin --once"))
        plain = m.MirrorTarget(TARGET, self.service.url, access_key="key")
        change = self.fs.mirrors._change(m.ConfigureMirror, "m", None, plain, m.TargetSecrets(), "", (), ())
        self.assertRaises(BadRequest, self.do, change)
        self.assertEqual(self.service.objects(), {})

    def test_copy_in_a_cluster(self):
        """An encrypted copy that lies in a cluster is not promoted, not read as a folder, and not copied again."""
        self.run_once()
        self.put(STATE, folder="b/", content=self.stored(STATE).body)
        self.assertIn("holds an encrypted backup", self.refusal("promote dfs:b"))
        self.assertIn("only through S3", self.refusal(f"restore dfs:b --all --backup-key {self.key}"))
        self.run_once(1)
        self.assertIn("backup of another cluster", self.errors.getvalue())

    def test_command(self):
        """--encrypt needs a target, and takes a key of 0.6.0 with a warning."""
        self.patch(clusters, "read_secret_key", lambda: "secret")
        older = key_file(self, BackupKey(bytes(32)).line())
        add = f"add other --all --backup-key {older} --encrypt --yes"
        self.assertIn("only with --all and --to", self.refusal(add))

        added = self.mirror(f"{add} --to s3://backup/q --endpoint-url {self.service.url} --access-key key")
        self.assertIn(OLDER_KEY, added["messages"])
        self.mirror("run other --once")
        self.mirror(f"restore s3://backup/q/a dfs:b --backup-key {older}")
        self.assertEqual(self.tree("b/"), self.tree("a/"))

    def test_added_anew(self):
        """A runner that goes on while its plain mirror is replaced by an encrypted one sends no more plaintext."""
        self.do(self.fs.mirrors.remove("m"))
        self.do(self.fs.mirrors.add_all("m"))
        running = self.begin("run m s3://backup/plain --interval 30 --no-encrypt")
        self.world.run_until(lambda: "plain/a/kept" in self.service.objects())
        self.world.run(5.0)
        encrypt(self)
        self.put("new")
        with self.assertRaisesRegex(UsageError, "is encrypted, and stays so"):
            self.world.run_until(running, 300)
        self.assertNotIn("plain/a/new", self.service.objects())


class LongFileTests(LineCase):
    def setUp(self):
        super().setUp()
        self.key = encrypt(self)

    def interrupt_round(self):
        self.after(4, lambda request: "partNumber" in request.query, lambda: self.cut_off(86_400))
        self.assertNotEqual(self.attempt(f"run m {TARGET} --once"), 0)
        self.cut_off(0)

    def assert_restored(self):
        self.mirror(f"restore {TARGET}/a dfs:b --backup-key {self.key}")
        self.assertEqual(self.files("b/"), self.files("a/"))

    def test_resumed(self):
        """An upload goes on with the parts that it lacks, and so does a download."""
        self.interrupt_round()
        self.run_once()
        self.assertEqual(self.parts_sent(), dict.fromkeys(range(1, PARTS + 2), 1))
        self.assertEqual(self.service.uploads, {})
        self.set_line(break_after=200_000)
        self.assert_restored()

    def test_changed_meanwhile(self):
        """If the file has changed since, its upload begins anew under another nonce."""
        self.interrupt_round()
        self.put("film", content=content(2))
        self.run_once()
        firsts = [each.body for each in self.service.seen if each.query.get("partNumber") == "1" and each.body]
        self.assertEqual(len({body[168:184] for body in firsts}), 2)
        self.assert_restored()

    def test_damaged_note(self):
        """An upload whose note has another seed begins anew.  Its parts would not fit together otherwise."""
        self.interrupt_round()
        (note,) = (each for key, each in self.service.objects().items() if is_note(key.removeprefix("p/a/")))
        note.body = json.dumps(json.loads(note.body) | {"seed": "00"}).encode()
        self.run_once()
        self.assert_restored()

    def test_little_plaintext_held(self):
        """A part is encrypted in steps, so that its plaintext is not held beside it."""
        self.patch(sender, "PART_SIZE", 4 * PART)
        self.patch(age_writer, "READ_LENGTH", PART)
        lengths = []
        read_range = RemoteFile.read_range

        def noted(file, offset=0, length=None):
            lengths.append(length)
            return read_range(file, offset, length)

        self.patch(RemoteFile, "read_range", noted)
        self.run_once()
        self.assertEqual(max(lengths), PART)
        self.assert_restored()
