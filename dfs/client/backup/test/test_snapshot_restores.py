"""The commands that read a repository, which a simulated cluster has written to the stand-in for S3 services."""

import os
import re
from pathlib import Path
from random import Random

from dfs.cli.errors import CommandFailed, UsageError
from dfs.cli.mirror import clusters as command
from dfs.client.backup.mirrors import Target
from dfs.client.backup.options import Setup
from dfs.client.backup.repository import round as rounds
from dfs.client.backup.repository.draft import Draft
from dfs.client.backup.repository.nodes import PIECE_LENGTH, BackedUpFile
from dfs.client.backup.repository.packs import BlobType
from dfs.client.backup.repository.store import Repository
from dfs.client.backup.restore import from_snapshot
from dfs.client.backup.restore.local import restore_locally
from dfs.client.backup.test.test_encrypted import EncryptedCase, key_file
from dfs.client.backup.test.test_local import files_in
from dfs.client.backup.test.test_lost import lose_files
from dfs.client.backup.test.test_trial import figures, without_cluster
from dfs.client.backup.test.test_whole import WholeCase
from dfs.client.errors import FileNotFound, HistoryGone
from dfs.client.sync.test.services import Stored
from dfs.client.sync.test.test_services import FILES, TARGET, ServiceCase
from dfs.disk.real import RealDisk
from dfs.mount.listing import folder_state
from dfs.protocol.messages import Locking
from dfs.protocol.security.backup_keys import BackupKey
from dfs.protocol.values import LINK, Lock, Properties

NOISE = Random(1).randbytes(3000)


class SnapshotCase(EncryptedCase):
    another = WholeCase.another
    client_of = WholeCase.client_of

    def setUp(self):
        ServiceCase.setUp(self)
        self.serve(self.PROFILE, page=5)
        self.do(self.fs.mirrors.remove("m"))
        target = Target(TARGET, self.service.url, "key", "secret")
        self.key = key_file(self, self.do(self.fs.mirrors.set_up("m", target)).key)

    def run_once(self, code=0):
        self.world.run(2.0)
        return self.mirror("run m --once", code)

    def run_unfinished(self):
        """Run a round that writes a partial snapshot, and fails before its whole one."""
        commit = Draft.commit

        async def fail_at_the_end(draft, manifest, is_partial):
            await commit(draft, await work[0]._partial_manifest(), True)
            raise CommandFailed("the round ends here")

        work = []
        write = rounds.Round._write
        patches = [
            self.patch(rounds.Round, "_write", lambda *given: work.append(given[0]) or write(*given)),
            self.patch(Draft, "commit", fail_at_the_end),
        ]
        self.assertRaises(CommandFailed, self.run_once)
        for each in patches:
            each.restore()

    def times(self):
        return self.do(self.fs.mirrors.times("m"))

    def described(self, client, folder=""):
        """All that a backup keeps of each file."""

        async def read():
            files = {}
            async for info in client.list(folder):
                saved = BackedUpFile.of(info, ())
                files[info.name] = await client.read(info.name), saved.properties, saved.identity, saved.lock
            return files

        return self.do(read())

    def paths(self, folder):
        return {key for key in self.service.objects() if key.startswith(f"p/{folder}")}

    def damage(self, kind, is_wanted):
        """Flip a bit in each copy of the blobs whose bytes are wanted."""
        copies = []
        read_copies = Repository.read_copies

        async def note(repository, wanted):
            found = await read_copies(repository, wanted)
            ids = [each.blob.id for each in wanted if each.blob.type is kind and is_wanted(found[each.blob.id])]
            for each in await repository.ask(lambda index: index.copies(kind, ids)):
                copies.extend(each)
            return found

        patch = self.patch(Repository, "read_copies", note)
        self.mirror("test m")
        patch.restore()
        for pack, blob, _ in set(copies):
            stored = self.stored(f"data/{pack.hex()[:2]}/{pack.hex()}")
            at = blob.offset + 20
            stored.body = stored.body[:at] + bytes([stored.body[at] ^ 1]) + stored.body[at + 1 :]


class RestoreTests(SnapshotCase):
    def test_everything(self):
        """A new cluster gets every file as it was, with the users and locks.  That only reads, and can be repeated."""
        self.store(FILES | {"folder/": (b"", {"who": "somebody"}), "/..//": (b"odd", {}), "kept/below": (b"1", {})})
        self.put("link", content=b"kept", properties=Properties().changed({LINK: "kept"}))
        self.put("outside", folder="")
        self.put("x", folder=".dfs-own/")
        self.do(self.fs.folders.make("locked"))
        self.do(self.fs.versions.enable("locked"))
        self.do(self.fs.versions.set_locking("locked", Locking()))
        self.put("held", folder="locked/", lock=Lock(legal_hold=True))
        self.run_once()

        fresh, new = self.another("new-")
        self.patch(command, "_client", lambda *given: self.client_of(fresh))
        del self.service.seen[:]
        words = f"restore {TARGET} --all --first locked --backup-key {self.key}"
        self.assertEqual(figures(self.mirror(words), "buckets", "users", "complete"), (3, 1, True))
        restored = self.described(new)
        del restored["a/"], restored[".dfs-own/"]  # a restore gives each bucket a marker
        self.assertEqual(restored, self.described(self.fs))
        changed = [bool(self.do(folder_state(new, folder)).changed_ms) for folder in ("locked/", "a/kept/")]
        self.assertEqual(changed, [False, True])  # a folder with a marker shows that marker's time
        self.assertEqual(self.mirror(words)["files"], 0)
        self.assertLessEqual({each.method for each in self.service.seen}, {"GET", "HEAD"})

    def test_take_over_before_restore(self):
        """A cluster that has restored nothing yet adds no empty snapshot, which a restore would then take."""
        self.run_once()
        fresh, new = self.another("new-")
        target = Target(TARGET, self.service.url, "key", "secret")
        self.do(new.mirrors.set_up("m", target, key=Path(self.key).read_text(), take_over=True))
        self.patch(command, "_client", lambda *given: self.client_of(fresh))
        self.assertIn("the take-over waits", self.assertRaises(CommandFailed, self.run_once).message)

        self.assertEqual(self.mirror(f"restore {TARGET} --all --backup-key {self.key}")["files"], 3)
        self.do(new.mirrors.confirm("m"))
        self.assertEqual(self.run_once()["held_deletes"], 0)

    def test_parts(self):
        """One file or folder comes back by the mirror's name or by the address, also as of an earlier time."""
        self.put("sub/one", "sub/two")
        self.run_once()
        self.put("old", content=b"new")
        self.delete("sub/one")
        self.run_once()
        first, _ = self.times()

        self.mirror(f"restore m/a/sub dfs:b --at {first.at}")
        self.mirror(f"restore {TARGET}/a/old dfs:b")  # the cluster has the key
        self.assertEqual(self.tree("b/"), {"one": b"sub/one", "two": b"sub/two", "old": b"new"})
        self.mirror(f"restore m/a/old dfs:b --at {first.at}", 4)
        self.mirror(f"restore m/a/old dfs:b --at {first.at} --force")
        self.assertEqual(self.tree("b/")["old"], b"old")

        for path in ("a/sub/one", "c"):
            self.assertRaises(FileNotFound, self.restore, path)
        self.assertRaises(HistoryGone, self.restore, more="--at 1d")
        self.assertRaises(UsageError, self.mirror, "restore m dfs:b")
        self.assertRaises(UsageError, self.mirror, "restore m/a --all")

    def test_keys(self):
        """Another key is refused, although the cluster has the right one.  So is none, without a cluster."""
        self.run_once()
        wrong = key_file(self, BackupKey(bytes(32), True).line())
        for words in (f"restore {TARGET}/a dfs:b", f"restore {TARGET} --all", f"times {TARGET}", "times m/a", "test m"):
            self.assertIn("another backup key", self.refusal(f"{words} --backup-key {wrong}"))
        self.assertIn("holds an encrypted backup", self.refusal(f"times {TARGET}"))

    def test_requests(self):
        """Small files share their requests, on the way to a cluster and to a local folder."""
        self.put(*(f"many/{number}" for number in range(60)))
        self.run_once()
        folder = Path(self.mktemp()).absolute()
        for place in ("dfs:b", folder):
            del self.service.seen[:]
            self.mirror(f"restore m/a {place}")
            self.assertLess(sum("/data/" in each.key for each in self.service.seen), 15)
        self.assertEqual((self.tree("b/"), files_in(folder)), (self.tree("a/"),) * 2)

    def test_large_file(self):
        """A file of several pieces comes back, and its zeros are a hole in a local folder.  Links are links there."""
        self.patch(from_snapshot, "LONG_FILE", PIECE_LENGTH)
        content = bytes(PIECE_LENGTH) + NOISE
        self.put("large", content=content)
        self.put("link", content=b"large", properties=Properties().changed({LINK: "large"}))
        self.run_once()
        self.restore("a/large")
        self.assertTrue(self.tree("b/") == {"large": content})

        without_cluster(self)
        folder = Path(self.mktemp()).absolute()
        self.mirror(f"restore {TARGET}/a {folder} --backup-key {self.key}")
        self.assertTrue((folder / "large").read_bytes() == content)
        self.assertLess((folder / "large").stat().st_blocks, 1000)
        self.assertEqual(os.readlink(folder / "link"), "large")

    def test_lost(self):
        """An unreadable file gets its bytes back, and another version of it only with --force."""
        self.run_once()
        self.put("old", content=b"new")
        lose_files(self, "a/kept", "a/old")
        self.assertEqual(figures(self.mirror("restore m --lost", 6), "files", "failed"), (1, 1))
        self.mirror("restore m --lost --force")
        self.assertEqual(self.tree("a/"), {"kept": b"kept", "old": b"old", "gone": b"gone"})


class TimeTests(SnapshotCase):
    def restore_locally(self, at=None):
        """The time, whether it is complete, and the files."""
        folder = Path(self.mktemp()).absolute()
        setup = Setup(self.host.runtime, None, None)
        key = BackupKey.parse(self.key.read_text())
        done = self.do(restore_locally(setup, f"{TARGET}/a", RealDisk(), str(folder), at=at, key=key))
        return done.time_ms, done.is_complete, files_in(folder)

    def test_held(self):
        """After ransomware, a restore names the time that has the originals."""
        names = [f"{number}.jpg" for number in range(120)]
        self.put(*names)
        self.run_once()
        self.put(*(f"{name}.locked" for name in names))
        self.delete(*names)
        self.attempt("run m --once")
        self.restore("a/kept")
        at = re.search(r"--at (\S+) brings them back", self.errors.getvalue())[1]
        self.assertLessEqual(set(names), self.restore_locally(at)[2].keys())

    def test_ended_keys(self):
        """With an earlier time, a key that was revoked later stays out."""
        self.run_once()
        self.do(self.fs.users.remove("reader"))
        self.put("new")
        self.run_once()
        at = self.times()[0].at
        fresh, _ = self.another("new-")
        self.patch(command, "_client", lambda *given: self.client_of(fresh))
        done = self.mirror(f"restore {TARGET} --all --at {at} --backup-key {self.key}")
        self.assertEqual(figures(done, "files", "keys_left_out"), (3, 1))

    def test_first_copy(self):
        """What an unfinished first copy has comes back, without a time and not as complete."""
        self.run_unfinished()
        self.assertEqual(self.restore_locally(), (None, False, self.tree("a/")))
        self.assertEqual(figures(self.mirror("test m", 1), "time_ms", "read_files"), (None, 3))
        self.assertIn("not finished its first copy", self.errors.getvalue())

    def test_later_round(self):
        """A restore gives the last whole snapshot with its time.  It says how to add the files of an unfinished one."""
        self.run_once()
        self.put("new")
        self.run_unfinished()
        whole, unfinished = self.times()
        self.assertEqual((unfinished.at, unfinished.time_ms), ("unfinished", 0))
        for at in (None, "now"):
            time_ms, is_complete, files = self.restore_locally(at)
            self.assertEqual((time_ms, is_complete, len(files)), (whole.time_ms, True, 3))
        self.assertEqual(self.restore_locally("unfinished"), (None, False, self.tree("a/")))

        self.restore()
        self.assertIn("--at unfinished", self.errors.getvalue())
        self.restore(more="--at unfinished", code=1)
        self.assertEqual(self.tree("b/"), self.tree("a/"))

    def test_intruder(self):
        """After all objects were overwritten or deleted, the versions of the bucket give the times and the files."""
        self.run_once()
        self.put("old", content=b"new")
        self.run_once()
        times = self.times()
        self.world.run(5.0)
        now = self.host.runtime.wall_time()
        for key in self.paths("data/"):
            self.plant(key[2:], Stored("", bytes(len(self.stored(key[2:]).body)), time=now, version="ransom"))
        self.assertIn("is damaged", self.refusal(f"restore {TARGET}/a dfs:b"))
        self.restore(more="--at now")
        self.assertEqual(self.tree("b/"), self.tree("a/"))

        for key in self.paths(""):
            self.plant(key[2:], Stored("", None, time=now + 1, version="marker"))
        self.world.run(5.0)
        self.assertEqual(self.do(self.fs.mirrors.times(TARGET, key=self.key.read_text())), times)
        self.restore(folder="c", more=f"--at {times[0].at}")
        self.assertEqual(self.tree("c/")["old"], b"old")


class DamageTests(SnapshotCase):
    def test_piece(self):
        """A damaged piece costs its own file, which each command names.  A repair stores the piece again."""
        self.put("hit", content=NOISE)
        self.run_once()
        self.assertEqual(self.mirror("check m")["same"], 4)
        self.damage(BlobType.DATA, lambda content: content == NOISE)

        self.assertEqual(figures(self.restore(code=6), "files", "failed", "complete"), (3, 1, False))
        self.assertEqual(figures(self.mirror("test m", 1), "read_files", "failed"), (3, 1))
        self.assertEqual(self.failures().keys(), {"a/hit", "b/hit"})
        self.assertEqual(figures(self.mirror("check m", 1), "same", "different"), (3, 1))
        self.assertIn("a/hit", self.status().test_problem)

        self.assertEqual(figures(self.mirror("check m --repair"), "different", "repaired"), (1, 1))
        self.assertFalse(self.status().test_problem)
        self.mirror("check m")
        self.restore()
        self.assertEqual(self.tree("b/")["hit"], NOISE)

    def test_spare_copy(self):
        """A check finds a missing pack that no file needs yet, and a repair replaces it.  Later changes are pending."""
        self.run_once()
        self.put("new")
        self.world.run(1.0)
        sizes = sorted(self.paths("data/"), key=lambda key: len(self.stored(key[2:]).body))
        del self.service.buckets["backup"][sizes[-1]]
        self.assertEqual(figures(self.mirror("check m --quick", 1), "same", "pending", "different"), (3, 1, 1))
        self.mirror("check m --repair")
        self.assertEqual(figures(self.mirror("check m"), "same", "different"), (3, 0))

    def test_folder(self):
        """If both copies of a folder's tree are damaged, the folder is named, and all other files come back."""
        self.put("hit/inner", "hit/other")
        self.run_once()
        self.damage(BlobType.TREE, lambda content: b'"inner"' in content)
        self.assertEqual(figures(self.restore(code=6), "files", "missing"), (3, 2))
        self.assertIn("a/hit/: the backup's list of this folder is damaged", self.errors.getvalue())

        self.assertEqual(self.mirror("check m --repair", 1)["missing"], 2)
        self.run_once()
        self.mirror("check m")
