"""A machine and its disks, on real folders and without servers."""

import builtins
import errno
import fcntl
import io
import json
import os
import shutil
import sys
from itertools import product
from pathlib import Path

from attrs import evolve
from twisted.internet.defer import Deferred, maybeDeferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver.test.fakes import fake_runtime
from dfs.cli.connect import no_cluster
from dfs.cli.errors import CommandFailed, UsageError
from dfs.cli.parse import parse
from dfs.cli.serve.command import gateway_addresses_of
from dfs.cli.serve.invite import parse_invitation
from dfs.cli.serve.retire import meant
from dfs.disk.file_systems import risk_of
from dfs.disk.keys import DiskKeys
from dfs.erasing.rule import Verdict
from dfs.metaserver.lineage_file import MemberLineage
from dfs.protocol.lineage import LINEAGE_CODEC, Lineage, Run
from dfs.protocol.messages import Fork, LineageReport
from dfs.runtime.disk_names import METADATA
from dfs.runtime.local_cluster import KEY_FILE
from dfs.serve import disk as disk_module
from dfs.serve import labels, mounts, record
from dfs.serve.branches import Branch
from dfs.serve.contents import RECOVER_FILE, SET_ASIDE, read_folder
from dfs.serve.disk import Disk
from dfs.serve.folder_trouble import Cause
from dfs.serve.forks import set_aside
from dfs.serve.machine import LOCK_TIMEOUT, RELEASE_AFTER, Machine, ServeOptions
from dfs.serve.outage_report import wait_for_disks
from dfs.serve.system import RealSystem

FIRST_FORMAT = b"""{"version": 1, "cluster": "00ff", "name": "nas-2", "port": 7102, "member_number": 3,
"member_port": 7002, "is_retired": false, "notes": {"epoch": 0, "revision": 9, "is_founding": false,
"disks": {"nas-2": {"path": "/a", "mount": "/", "is_replaced": false}}, "members": {"nas-2.m3": "10.0.0.1:7002"}}}"""
SECOND_FORMAT = b"""{"version": 2, "cluster": "00ff", "name": "nas-2", "port": 7102,
"notes": {"disks": {}, "members": {}, "epoch": 5, "revision": 9, "is_founding": false, "named_in": 0},
"member_number": 3, "member_port": 7002, "is_retired": false, "member_epoch": 5, "recovery": null,
"checksum": 2289393170}"""
THIRD_FORMAT = b"""{"version": 3, "cluster": "00ff", "name": "nas-2", "port": 7102,
"notes": {"disks": {}, "members": {}, "epoch": 5, "revision": 9, "is_founding": false, "named_in": 0, "last_number": 4},
"member_number": 3, "member_port": 7002, "is_retired": false, "member_epoch": 5, "recovery": null,
"checksum": 1931904165}"""
SERVED = LineageReport("nas-1.m1", 1, Lineage((Run(1, 2, 3),), 5, 4), led_ms=0)


class Executors:
    """Calls run at once, but those for the paths in ``hanging`` never end."""

    def __init__(self, hanging, name=""):
        self._hanging, self._name = hanging, name

    def serial_executor(self, name):
        return Executors(self._hanging, name)

    def run(self, function, *arguments):
        hangs = any(self._name.endswith(path) for path in self._hanging)
        return Deferred() if hangs else maybeDeferred(function, *arguments)


class MachineCase(SynchronousTestCase):
    def setUp(self):
        self.folder = os.path.realpath(self.mktemp())
        self.a, self.b, self.c = (os.path.join(self.folder, name) for name in "abc")
        self.clock, self.hanging, self.told, self.machine = Clock(), set(), [], None
        self.runtime = evolve(fake_runtime(), reactor=self.clock, threads=Executors(self.hanging))
        self.patch(os, "environ", {**os.environ, "XDG_CONFIG_HOME": self.folder})
        self.patch(mounts, "risk_of", lambda mount: None)  # the checkout may lie on any file system
        self.addCleanup(self.stop)

    def wait(self, coroutine):
        done = Deferred.fromCoroutine(coroutine)
        outcome = []
        done.addBoth(outcome.append)
        while not outcome:
            self.clock.advance(0.5)
        return outcome[0].raiseException() if hasattr(outcome[0], "raiseException") else outcome[0]

    def start(self, *paths, address="127.0.0.1", any_folder=True, metadata=""):
        """As the command and the reconciler do it."""
        options = ServeOptions(paths, address, "nas", any_folder, metadata=metadata)
        self.machine = machine = Machine(options, self.runtime, self.told.append)
        if not self.wait(machine.find_disks()):
            machine.bootstrap()
        self.wait(machine.saved())
        self.run_for(1)
        return machine

    def run_for(self, seconds):
        for _ in range(int(seconds) + 2):
            self.machine.poll()
            while new := self.machine.new_disks():
                self.machine.adopt(new[0], ())
            self.clock.advance(1)

    def stop(self):
        self.hanging.clear()
        for disk in self.machine.disks if self.machine else ():
            disk.release()

    def names(self):
        return {disk.path: disk.saved.name for disk in self.machine.disks if disk.is_present}


class MachineTests(MachineCase):
    def test_poll_for_changes(self):
        """An idle disk is not read, yet each change that a look would find is found at the next check."""
        (disk,) = self.start(self.a).disks
        reads = []
        self.patch(disk_module, "read_folder", lambda *arguments: reads.append(1) or read_folder(*arguments))

        def check():
            self.clock.advance(disk_module.CHECK_INTERVAL + 0.1)
            before = disk.changes, len(reads)
            disk.poll_for_changes()
            return disk.changes - before[0], len(reads) - before[1]

        changes = (
            lambda: Path(self.a, METADATA).mkdir(),
            lambda: Path(self.a, RECOVER_FILE).touch(),
            lambda: Path(self.a, KEY_FILE).write_text("damaged"),
            lambda: os.rename(self.a, self.b),
        )
        check()
        for change in changes:
            self.assertEqual(check(), (0, 0))
            change()
            self.assertEqual(check(), (1, 1))

    def test_login_on_an_encrypted_disk(self):
        """With a disk key the start warns if admin's login is saved on the same file system as a disk.  Its advice
        needs no variable, which a service would not have."""
        options = ServeOptions((self.a,), "127.0.0.1", "nas", disk_keys=DiskKeys("disk.key", (bytes(32),)))
        machine = Machine(options, self.runtime, self.told.append)
        self.assertIn(f"gets admin's login in {self.folder}/dfs/logins", machine.encryption_notes()[-1])
        self.assertIn("symbolic link", machine.encryption_notes()[-1])
        os.makedirs(f"{self.folder}/dfs")
        os.symlink("/proc", f"{self.folder}/dfs/logins")
        self.assertNotIn("admin's login", machine.encryption_notes()[-1])

    def test_roles_stay(self):
        """A disk stays what it was made as, however it is named.  A new data disk does not replace a metadata disk."""
        self.start(self.a, metadata=self.b)
        names = self.names()
        self.stop()
        self.start(self.b, metadata=self.a)
        self.assertEqual(self.names(), names)
        self.assertIn(f"{self.a} is a data disk and stays one", "".join(self.told))
        self.assertIn(f"{self.b} is a metadata disk and gets no file data", "".join(self.told))
        self.stop()
        self.start(self.a, self.c)
        self.assertEqual(self.told[-1], f"{self.c} is a new disk, nas-2")

    def test_metadata_folder_is_gone(self):
        """It is waited for, unless it lay on the root file system: there it is made anew, as a reinstall needs it."""
        self.start(self.a, metadata=self.b)
        self.stop()
        shutil.rmtree(self.b)
        for mount, is_made in (("/mnt/ssd", False), ("/", True)):
            self.machine = machine = Machine(
                ServeOptions((self.a,), "127.0.0.1", "nas", True, metadata=self.b), self.runtime, self.told.append
            )
            self.wait(machine.find_disks())
            gone = {name: evolve(known, mount=mount) for name, known in machine.absent().items()}
            machine.update_config(disks={**machine.config.disks, **gone})
            self.run_for(2)
            self.assertEqual(self.b in self.names(), is_made)
            self.stop()

    def test_state_is_on_the_disks(self):
        """Any disk alone, under another path and address, has the key, its name and what is missing."""
        key = self.start(self.a, self.b).key
        self.assertEqual({path.stat().st_mode & 0o777 for path in Path(self.b).iterdir()}, {0o600})
        self.stop()
        os.rename(self.b, self.c)
        machine = self.start(self.c, address="127.0.0.2")
        self.assertEqual((machine.key, self.names(), list(machine.absent())), (key, {self.c: "nas-2"}, ["nas-1"]))
        self.assertRegex(machine.addresses[0], "^127.0.0.2:")

    def test_refusals(self):
        """Other files, two clusters and a disk in use are refused, and nothing is written."""
        Path(self.c).mkdir(parents=True)
        Path(self.c, "photo").touch()
        self.assertIn("is not empty", self.assertRaises(CommandFailed, self.start, self.a, self.c).message)
        self.assertFalse(os.path.exists(self.a))
        for path in (self.a, self.b):
            self.stop()
            running = self.start(path)
        self.addCleanup(running.disks[0].release)
        self.assertIn("different clusters", self.assertRaises(CommandFailed, self.start, self.a, self.b).message)
        self.assertEqual(self.assertRaises(CommandFailed, self.start, self.b).exit_code, 4)

    def test_folder_of_another_user(self):
        """The `chown` works as printed, also for a user without a name and a path with a space."""
        os.makedirs(path := f"{self.a} 1")
        self.patch(os, "access", lambda *_: False)
        self.patch(os, "geteuid", lambda: 54321)
        self.assertIn(f"`sudo chown 54321 '{path}'`", read_folder(RealSystem(), path, self.runtime).problem)

    def test_folder_that_may_not_be_created(self):
        """The owner is told how to make it for this user."""

        def refuse(path, *_):
            raise PermissionError(errno.EACCES, "Permission denied", path)

        self.patch(os, "mkdir", refuse)
        self.patch(os, "geteuid", lambda: 54321)
        path = f"{self.a} 1"
        message = self.assertRaises(CommandFailed, self.start, path).message
        self.assertIn(f"`sudo mkdir -p '{path}'` and `sudo chown 54321 '{path}'`", message)

    def refusing(self, name):
        """Files of this name cannot be opened, as if they were another user's."""

        def guarded(real):
            def opening(path, *arguments, **options):
                if name in str(path):
                    raise PermissionError(errno.EACCES, "Permission denied")
                return real(path, *arguments, **options)

            return opening

        self.patch(os, "geteuid", lambda: 54321)
        return [self.patch(module, "open", guarded(module.open)) for module in (os, builtins)]

    def test_waiting_says_why(self):
        """While it waits for disks that belong to another user, it names the `chown` of each, once."""
        self.start(self.a, self.b)
        self.stop()
        self.told.clear()
        patches = self.refusing("disk.json")
        self.machine = Machine(ServeOptions((self.a, self.b), "127.0.0.1", "nas"), self.runtime, self.told.append)
        waiting = Deferred.fromCoroutine(wait_for_disks(self.machine, self.told.append))
        self.clock.pump([0.5] * 10)
        for path, line in zip((self.a, self.b), self.told[1:], strict=True):
            self.assertIn(f"`sudo chown -R 54321 {path}`", line)
        for patch in patches:
            patch.restore()
        self.clock.pump([0.5] * 10)
        self.successResultOf(waiting)

    def test_key_of_another_user(self):
        """A key that may not be read is to be given back, and is not taken for a damaged one."""
        self.start(self.a, self.b)
        self.refusing(KEY_FILE)
        self.assertRegex(
            read_folder(RealSystem(), self.b, self.runtime).problem, r"denied: if .* `sudo chown -R 54321 "
        )

    def files(self, path):
        return {each.name: each.read_bytes() for each in Path(path).iterdir()}

    def test_one_damaged_file(self):
        """Whichever of our files on the only disk has a wrong digit or is gone, the start mends it."""
        self.start(self.a)
        sound = self.files(self.a)
        for name, content in sound.items():
            at = next(at for at in range(30, len(content)) if content[at] in b"234567")
            for damaged in (content[:at] + bytes([content[at] ^ 1]) + content[at + 1 :], None):
                self.stop()
                Path(self.a, name).write_bytes(damaged) if damaged else Path(self.a, name).unlink()
                self.told.clear()
                self.start(self.a)
                self.assertEqual(self.files(self.a), sound, name)
                mended = f"{name} on {self.a} was missing or damaged, and is written anew"
                told = [] if name == "admin.login" else [mended]
                self.assertEqual(self.told, told)

    def test_damage_while_it_runs(self):
        """The disk stays in use, and is mended."""
        self.start(self.a)
        sound = self.files(self.a)
        Path(self.a, "disk.json").write_text("{")
        self.run_for(1)
        self.assertEqual((self.files(self.a), list(self.names())), (sound, [self.a]))

    def test_key_from_another_disk(self):
        """A disk that has only a wrong key, as the first version may have left it, gets the right one.  Alone it says
        how."""
        key = self.start(self.a, self.b).key
        self.stop()
        Path(self.a, KEY_FILE).write_text("ab" * 32)
        Path(self.a, f"{KEY_FILE}.copy").unlink()
        self.assertIn(Cause.NO_KEY.value, self.assertRaises(CommandFailed, self.start, self.a).message)
        self.assertEqual(self.start(self.a, self.b).key, key)
        self.assertEqual(self.files(self.a)[KEY_FILE], self.files(self.b)[KEY_FILE])

    def test_one_file_system(self):
        """A second folder on the same file system is not used, and that is said once."""
        self.start(self.a, self.b, any_folder=False)
        self.assertEqual((list(self.names()), len(self.told), os.path.exists(self.b)), ([self.a], 1, False))

    def test_copy_of_a_disk(self):
        """A disk that is named twice, as a copy or by a link, is used once."""
        self.start(self.a)
        self.stop()
        shutil.copytree(self.a, self.b)
        os.symlink(self.a, self.c)
        self.start(self.a, self.b, self.c)
        self.assertEqual(list(self.names()), [self.a])

    def test_disk_of_another_machine(self):
        """A disk that was moved here is served, and the rest of its machine is not missed here."""
        self.start(self.a, self.b)
        self.stop()
        moved = record.decode(Path(self.b, "disk.json").read_bytes())
        theirs = {name: record.KnownDisk(f"/{name}", "/") for name in ("far-1", "far-2")}
        moved = evolve(moved, name="far-1", config=evolve(moved.config, disks=theirs, revision=99))
        Path(self.b, "disk.json").write_bytes(record.encode(moved))
        machine = self.start(self.b, self.a)
        self.assertEqual((self.names(), "far-2" in machine.config.disks), ({self.a: "nas-1", self.b: "far-1"}, False))
        self.assertEqual({label.machine for label in labels.report(machine).present}, {"nas"})

    def test_file_systems(self):
        """A doubtful one gets a warning.  On an unsafe one a disk is served and reported, and a new one is refused."""
        self.patch(mounts, "risk_of", lambda mount: risk_of(mount._replace(kind="nfs4")))
        self.assertEqual(labels.unsafe(self.start(self.a, any_folder=False)), ())
        self.assertIn(f"{self.a} is on NFS", self.told[0])
        self.stop()

        self.patch(mounts, "risk_of", lambda mount: risk_of(mount._replace(kind="exfat")))
        machine = self.start(self.a, any_folder=False, metadata=self.b)
        self.assertEqual((list(self.names()), [each.path for each in labels.unsafe(machine)]), ([self.a], [self.a]))
        self.assertIs(machine.trouble(machine.disks[1]).cause, Cause.UNSAFE)

    def test_disk_in_a_drive_of_minio(self):
        """It is served, and reported with the command that hides it."""
        self.start(self.a)
        self.stop()
        (drive := Path(self.a).resolve().parent).joinpath(".minio.sys").mkdir()
        (exposed,) = labels.report(self.start(self.a)).unused
        self.assertEqual((list(self.names()), exposed.is_exposed), ([self.a], True))
        self.assertIn(f" {drive}/.dfs`", exposed.sentence)

    def test_member_of_another_branch(self):
        """It does not run, and its disk keeps its branch's config.  Then it is set aside, beside an earlier one."""
        machine = self.start(self.a, self.b)
        for folder in (Path(self.a, "metadata/old"), Path(self.a, SET_ASIDE, "older")):
            folder.mkdir(parents=True)
        machine.follow(Branch(1, {"nas-3.m2": "127.0.0.1:7003"}))
        self.run_for(2)
        self.assertEqual([disk.saved.config.epoch for disk in machine.disks], [0, 1])
        self.assertFalse(machine.has_current_member(machine.disks[0].saved))
        machine.drop_member(machine.disks[0])
        self.run_for(1)
        kept = [os.listdir(Path(self.a, name)) for name in (SET_ASIDE, f"{SET_ASIDE}.2")]
        self.assertEqual((kept, machine.disks[0].saved.config.epoch), ([["older"], ["old"]], 1))

    def test_folder_without_a_lineage(self):
        """What 0.4.0 has set aside is reported, and never deleted."""
        machine = self.start(self.a)
        Path(self.a, SET_ASIDE, "tables").mkdir(parents=True)
        Path(self.a, SET_ASIDE, "tables/STORE").touch()
        self.run_for(2)
        set_aside.discard_removed_members(machine, SERVED)
        self.run_for(2)
        (kept,) = set_aside.kept_folders(machine, SERVED)
        self.assertEqual((kept.path, kept.standing), (f"{self.a}/{SET_ASIDE}", set_aside.Standing.DOUBTFUL))

    def test_archive_of_the_owner(self):
        """Only its name is like that of metadata that is set aside, so it is not taken for an empty member."""
        machine = self.start(self.a)
        tar = Path(self.a, f"{SET_ASIDE}.tar")
        moved = Path(self.a, f"{SET_ASIDE}.kept", SET_ASIDE)
        tar.touch()
        moved.mkdir(parents=True)
        self.run_for(2)
        set_aside.discard_removed_members(machine, SERVED)
        self.run_for(2)
        self.assertRaises(CommandFailed, self.wait, set_aside.discard(machine, str(moved.parent), SERVED, self.runtime))
        self.assertEqual((tar.exists(), moved.exists(), set_aside.kept_folders(machine, SERVED)), (True, True, []))

        Path(moved.parent, "tables").mkdir()  # a member's folder counts also after it was renamed
        Path(moved.parent, "tables/STORE").touch()
        self.run_for(2)
        self.assertEqual([each.path for each in set_aside.kept_folders(machine, SERVED)], [str(moved.parent)])

    def test_numbered_archive(self):
        """A plain file stays whatever its name is, and so does a folder with a number that dfs never gives."""
        machine = self.start(self.a)
        ends = ("", ".2", ".001", ".10", ".1/old.tar", ".01/old.tar")
        archives = [Path(self.a, SET_ASIDE + end) for end in ends]
        for archive in archives:
            archive.parent.mkdir(exist_ok=True)
            archive.touch()
        self.run_for(2)
        set_aside.discard_removed_members(machine, SERVED)
        self.run_for(2)
        self.assertEqual([archive for archive in archives if not archive.exists()], [])
        self.assertEqual(set_aside.kept_folders(machine, SERVED), [])

    def test_clone_after_a_fork(self):
        """Not even its member tells which branches it has served.  So the owner is told not to erase it."""
        self.start(self.a, self.b)
        self.stop()
        shutil.copytree(self.b, self.c)
        machine = self.start(self.a, self.b, self.c)
        ended = Fork(Lineage((Run(7, 2, 3),), 5, 4), "", has_member=True, is_given_up=True)
        (clone,) = machine.unused_clones()
        for forks, has_member in product(((), (ended,)), (False, True)):
            clone.lineages = {METADATA: MemberLineage(SERVED.lineage, SERVED.lineage)} if has_member else {}
            kept = set_aside.kept_folders(machine, evolve(SERVED, forks=forks))
            (unused,) = labels.report(machine, kept=kept).unused
            self.assertEqual("it may hold the only copy of some files" in unused.sentence, bool(forks))
            self.assertIn("If files are missing or cannot be read, keep both", unused.sentence)

    def test_address_is_no_longer_avoided(self):
        """Its servers were started without that address, so they are started again."""
        machine = self.start(self.a)
        machine.avoid(machine.addresses)
        changes = machine.branch_changes
        machine.avoid(())
        self.assertEqual(machine.branch_changes, changes + 1)

    def test_memory(self):
        """A start finds what was served from these disks, and nothing of a copy at another path."""
        machine, served = self.start(self.a), Lineage((Run(1, 2, 3),), 0, 4)
        self.wait(machine.remember(0, served))
        self.wait(machine.last_served.remember(machine.cluster, 7, Lineage((Run(5, 6, 7),), 0, 8), [self.c]))
        self.stop()
        machine = self.start(self.a)
        self.assertEqual((machine.last_served.epoch, machine.last_served.position), (0, served))

    def test_memory_of_the_fifth_release(self):
        """Its entries have no members."""
        machine, served = self.start(self.a), Lineage((Run(1, 2, 3),), 0, 4)
        self.stop()
        row = 0, LINEAGE_CODEC.encode(served).hex(), [os.path.realpath(self.a)]
        RealSystem().remember(machine.cluster, json.dumps([row]))
        self.assertEqual(self.start(self.a).last_served.position, served)

    def retire(self, disk, is_refused=True):
        return self.machine.retire(disk, set_aside.key_proof(disk, SERVED, is_refused))

    def test_not_refused(self):
        """A data disk keeps its key until the cluster has refused it as removed, whoever wants to retire it."""
        machine = self.start(self.a, self.b)
        disk = machine.disks[0]
        machine.drop_member(disk)
        self.run_for(1)
        self.assertIs(self.retire(disk, is_refused=False), Verdict.KEY_KEPT_NOT_REMOVED)
        self.run_for(1)
        self.assertTrue(Path(self.a, KEY_FILE).exists())

    def test_retired(self):
        """The disk's member may be all that is left of another branch.  It is kept without its ballast, and the disk
        keeps its key until the owner has deleted that folder."""
        machine = self.start(self.a, self.b)
        disk = machine.disks[0]
        Path(self.a, "metadata/tables").mkdir(parents=True)
        Path(self.a, "metadata/tables/STORE").touch()
        Path(self.a, "metadata/ballast").touch()
        self.assertIsNone(set_aside.key_proof(disk, SERVED, True))
        machine.drop_member(disk)
        self.run_for(1)
        self.assertIs(self.retire(disk), Verdict.KEY_KEPT_UNREADABLE)
        self.run_for(1)
        self.assertEqual((os.listdir(Path(self.a, SET_ASIDE)), Path(self.a, KEY_FILE).exists()), (["tables"], True))

        shutil.rmtree(Path(self.a, SET_ASIDE))
        self.run_for(1)
        self.assertIs(self.retire(disk), Verdict.KEY_OF_REMOVED_DISK)
        self.run_for(1)
        self.assertEqual(sorted(os.listdir(self.a)), sorted(record.RECORD_FILES))

    def test_leaves_and_returns(self):
        """A disk that is gone is let go and never made anew; when it returns it is the same disk."""
        self.start(self.a, self.b)
        os.rename(self.b, self.c)
        self.run_for(RELEASE_AFTER + 2)
        self.assertEqual((list(self.machine.absent()), os.path.exists(self.b)), (["nas-2"], False))
        os.rename(self.c, self.b)
        self.run_for(2)
        self.assertEqual((self.names()[self.b], self.told[-1]), ("nas-2", f"{self.b} is being served"))

    def test_retired_disk_is_let_go(self):
        """When the owner is told to unplug it, no descriptor keeps it mounted."""

        def is_open():
            return any(os.path.realpath(each) == self.b for each in Path("/proc/self/fd").iterdir())

        machine = self.start(self.a, self.b)
        self.assertTrue(is_open())
        self.retire(machine.disks[1])
        self.run_for(2)
        self.assertEqual((is_open(), list(self.names()), labels.report(machine).unused), (False, [self.a], ()))
        self.assertIn("unplug it", self.told[-1])

    def test_member_of_a_disk_that_is_not_seen(self):
        """A member keeps its folder when the config changes while its disk is moved away or cannot be looked at."""
        machine = self.start(self.a, self.b)
        log = Path(self.a, METADATA, "log")
        log.parent.mkdir()
        log.touch()
        for path in (self.a, f"{self.a}/{KEY_FILE}"):
            os.rename(path, self.c)
            self.run_for(1)
            machine.update_config(epoch=machine.config.epoch + 1)
            self.run_for(1)
            if not os.path.exists(path):
                os.rename(self.c, path)
            self.run_for(1)
            self.assertTrue(log.exists(), path)

    def test_new_member_starts_empty(self):
        """What an earlier member left on a disk is removed before a new member is made there."""
        machine = self.start(self.a, self.b)
        Path(self.b, METADATA).mkdir()
        machine.add_member(machine.disks[1])
        self.run_for(1)
        self.assertFalse(Path(self.b, METADATA).exists())

    def test_crash_in_a_recovery(self):
        """A member that a recovery dropped is set aside even if a crash comes between the record and the rename."""
        machine = self.start(self.a, self.b)
        Path(self.a, METADATA).mkdir()
        Path(self.a, METADATA, "log").touch()
        crash = self.patch(Disk, "_set_member_aside", lambda *_: None)
        machine.update_config(epoch=1)
        machine.drop_member(machine.disks[0])
        self.run_for(1)
        self.stop()
        crash.restore()
        self.start(self.a, self.b)
        self.assertEqual(os.listdir(Path(self.a, SET_ASIDE)), ["log"])
        self.assertFalse(Path(self.a, METADATA).exists())

    def test_hanging_disk(self):
        """A disk that hangs keeps no other from starting or from being written, and is named."""
        self.start(self.a, self.b)
        self.stop()
        self.hanging.add(self.a)
        self.start(self.a, self.b, self.c)
        self.run_for(12)
        self.assertEqual(self.names(), {self.b: "nas-2", self.c: "nas-3"})
        self.assertIn(f"{self.a} does not answer", self.told[-1])

    def start_while_locked(self, *paths):
        """Start while another process has the first disk.  It lets go, and the write that follows does not answer.
        Returns the start, and the answer to that write."""
        self.start(*paths)
        self.stop()
        lock = os.open(paths[0], os.O_RDONLY)
        self.addCleanup(os.close, lock)
        fcntl.flock(lock, fcntl.LOCK_EX)
        self.machine = Machine(ServeOptions(paths, "127.0.0.1", "nas", True), self.runtime, self.told.append)
        self.wait(self.machine.find_disks())
        starting = Deferred.fromCoroutine(self.machine.saved())
        disk = self.machine.disks[0]
        self.assertEqual(disk.failure, disk_module.IN_USE)

        fcntl.flock(lock, fcntl.LOCK_UN)
        answer = Deferred()
        hang = self.patch(disk.executor, "run", lambda *call: maybeDeferred(*call).addCallback(lambda _: answer))
        self.clock.pump([0.5] * int(2 * LOCK_TIMEOUT + 2))
        hang.restore()
        return starting, answer

    def test_hanging_disk_of_a_killed_server(self):
        """A disk that hangs after its lock was won is not blamed on another `dfs serve`, and the start goes on."""
        starting, _ = self.start_while_locked(self.a, self.b)
        self.successResultOf(starting)

    def test_only_disk_of_a_killed_server(self):
        """The start waits for the first write, also after it has waited for the lock."""
        starting, answer = self.start_while_locked(self.a)
        self.assertNoResult(starting)
        answer.callback(None)
        self.clock.advance(0.5)
        self.successResultOf(starting)

    def test_cut_short(self):
        """A first start that ended before disk.json had its name is begun again; a damaged one is not overwritten."""
        self.start(self.a)
        self.stop()
        os.rename(f"{self.a}/disk.json", f"{self.a}/disk.json.new")
        os.rename(f"{self.a}/disk.json.copy", f"{self.a}/disk.json.copy.new")
        self.start(self.a)
        self.stop()
        for name in record.RECORD_FILES:
            Path(self.a, name).write_text("{")
        self.assertIn("is damaged", self.assertRaises(CommandFailed, self.start, self.a).message)

    def test_format(self):
        """The earlier formats stay readable, and a later one asks for an upgrade."""
        third = record.decode(THIRD_FORMAT)
        self.assertEqual(third.config.last_number, 4)
        self.assertEqual(json.loads(record.encode(third)), json.loads(THIRD_FORMAT))

        second = record.decode(SECOND_FORMAT)
        self.assertEqual((second.member, second.config.epoch, second.config.last_number), ("nas-2.m3", 5, 0))
        self.assertRaises(ValueError, record.decode, SECOND_FORMAT.replace(b"7102", b"7103"))
        found = record.decode(FIRST_FORMAT)
        self.assertEqual((found.member, record.decode(record.encode(found))), ("nas-2.m3", found))
        error = self.assertRaises(ValueError, record.decode, FIRST_FORMAT.replace(b'"version": 1', b'"version": 4'))
        self.assertIn("upgrade", str(error))


class CommandTests(SynchronousTestCase):
    def test_any_port(self):
        """The advice for a look beside a running `dfs serve` needs no port that may be taken.  Only it has port 0."""
        words = ["serve", "--gateway", "127.0.0.1:0", "--https", "off", "/disk"]
        listen = gateway_addresses_of(parse([*words, "--read-only"]), "0.0.0.0", self.fail).http
        self.assertEqual((listen.host, listen.port > 0), ("127.0.0.1", True))
        self.assertRaises(UsageError, parse, words)

    def test_mistakes(self):
        """What cannot be meant is refused before anything happens."""
        for words in (
            "",
            "/mnt/disk{1...4}",
            "http://nas/data",
            "nas:/data",
            "--address 0.0.0.0 a",
            "--address nas a",
            "--advertise 0.0.0.0 a",
            "--advertise nas:7001 a",
            "--advertise 100.64.0.256 a",
            f"--advertise {'n' * 59} a",
            "--advertise nas --address 127.0.0.1 a",
            "--advertise nas --read-only a",
            "--site home/cellar a",
            "--gateway 70000 a",
            "--name Big_Box a",
            "--recover --install a",
            "--without gateway a",
            "--processes 0 a",
            "--gateway-processes 0 a",
            "--gateway-processes 17 a",
            "--https off --cert c.pem a",
        ):
            self.assertRaises(UsageError, parse, ["serve", *words.split()])
        for line in ("", "invite1:abc", "login1:anna:" + "a" * 96):
            self.assertEqual(self.assertRaises(CommandFailed, parse_invitation, line).exit_code, 2)

    def test_empty_invitation(self):
        """An empty invitation, as from a variable that is not set, founds no new cluster."""
        self.assertRaises(UsageError, parse, ["serve", "--join", "", "a"])
        self.patch(sys, "stdin", io.TextIOWrapper(io.BytesIO(b"\n")))
        options = parse(["serve", "--install", "--join", "-", "a"])
        self.assertEqual(self.assertRaises(CommandFailed, options.chosen.before, options).exit_code, 2)

    def test_dir_that_is_not_mounted(self):
        """No advice starts a second cluster at the mount point of a disk."""
        os.makedirs(path := os.path.abspath(self.mktemp()))
        self.assertRegex(hint := no_cluster(path, 2).hint, "mount that disk")
        self.assertNotIn("cluster up", hint)

    def test_retire_names(self):
        """A word means a disk, a machine or a path; a path that two machines have is refused."""
        servers = [
            {"name": name, "address": f"{host}:7101", "disk": path and {"folder": f"{path}/chunks"}}
            for name, host, path in (("a-1", "10.0.0.1", "/x"), ("a-2", "10.0.0.1", None), ("b-1", "10.0.0.2", "/x"))
        ]
        for word, names in (("a-2", "a-2"), ("a", "a-1 a-2"), ("10.0.0.2", "b-1"), ("b:/x/", "b-1")):
            self.assertEqual(meant(word, servers), set(names.split()))
        for word, code in (("/x", 2), ("/", 3), ("c", 3), ("", 3)):
            self.assertEqual(self.assertRaises(CommandFailed, meant, word, servers).exit_code, code, word)
