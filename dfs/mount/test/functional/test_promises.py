"""What programs rely on: a file keeps its identity, what was synced is stored, and a wait can be interrupted."""

import contextlib
import errno
import fcntl
import mmap
import os
import signal
import struct
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from random import Random
from threading import Barrier

from dfs.mount import fusermount
from dfs.mount.test.functional.mounts import MountCase, outlast_cache
from dfs.mount.test.functional.system_calls import RWF_DSYNC, pwrite
from dfs.test.functional.cluster import end


class PromiseCase(MountCase):
    def opened(self, path, mode="ab"):
        """An unbuffered file.  Its mount may be dead when the test closes it."""
        file = path.open(mode, 0)

        def close():
            with contextlib.suppress(OSError):
                file.close()

        self.addCleanup(close)
        return file

    def launch(self, *words):
        process = subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        self.addCleanup(end, process)
        return process

    def until_waiting(self, process):
        """Wait until it sleeps, which these programs do only in a call on the mount."""

        def is_waiting():
            self.assertIsNone(process.poll())
            return "\nState:\tS" in Path(f"/proc/{process.pid}/status").read_text()

        self.until(is_waiting, "the wait")


class IdentityTests(PromiseCase):
    def test_identity(self):
        """Open files, locks and inode numbers survive what another machine does."""
        self.put_off_unasked_stores()
        self.a, self.b = self.mount("a"), self.mount("b")
        for step in (
            self.growing_file, self.children, self.copies, self.locks, self.record_locks, self.shared_logs,
            self.folder_race, self.change_times, self.mapped_hole, self.new_mount,
        ):  # fmt: skip
            step()
        self.log()

    def growing_file(self):
        for mode in ("ab", "wb", "a+b", "w+b"):
            path = self.a / f"growing-{mode}"
            with path.open(mode, 0) as writer, path.open("rb", 0) as reader:
                writer.write(b"one\n")
                self.assertEqual(reader.read(), b"one\n")
                writer.write(b"two\n")
                with mmap.mmap(reader.fileno(), 0, prot=mmap.PROT_READ) as mapped:
                    self.assertEqual((mapped[:], reader.read()), (b"one\ntwo\n", b"two\n"))
            self.assertEqual(path.read_bytes(), b"one\ntwo\n")
        with path.open("r+b", 0) as file, mmap.mmap(file.fileno(), 0) as mapped:
            with open(os.open(path, os.O_WRONLY), "wb", 0) as writer:
                mapped[4:7] = b"TWO"
                writer.write(b"ONE")
                self.assertEqual(mapped[:], b"ONE\nTWO\n")
        self.assertEqual((self.b / path.name).read_bytes(), b"ONE\nTWO\n")
        with (self.a / "both").open("ab", 0) as log, (self.a / "both").open("rb", 0) as reader:
            log.write(b"here")
            self.assertEqual(reader.read(), b"here")
            (self.b / "both").write_bytes(b"THERE")
            os.fsync(log)
            self.assertEqual(os.pread(reader.fileno(), 4, 0), b"THER")

    def mapped_hole(self):
        with (self.a / "mapped").open("w+b", 0) as file:
            file.truncate(1 << 20)
            with mmap.mmap(file.fileno(), 0) as mapped:
                mapped[8192:8196] = b"data"
                self.assertGreater(os.fstat(file.fileno()).st_blocks, 0)  # or `tar --sparse` does not look for data
                self.assertEqual(os.lseek(file.fileno(), 0, os.SEEK_DATA), 8192)

    def children(self):
        for mode in ("wb", "w+b"):
            (self.a / "report").write_bytes(b"whole")
            with ThreadPoolExecutor(1) as pool:
                file = (self.a / "report").open(mode, 0)
                pool.submit(file.write, b"half").result()
            subprocess.run(["touch", "-a", self.a / "report"], check=True)
            self.assertEqual((self.b / "report").read_bytes(), b"whole")
            with open(os.dup(file.fileno())):
                file.close()  # another thread than the writer, and not the last descriptor
                self.assertEqual((self.b / "report").read_bytes(), b"half")

    def copies(self):
        here, there, copy = self.a / "copied", self.b / "copied", Path(self.folder, "copy")

        def change_and_copy():
            for text in (b"1", b"22", b"333"):
                here.write_bytes(text)
                subprocess.run(["cp", there, copy], check=True)
                self.assertEqual(copy.read_bytes(), text)

        change_and_copy()
        number = there.stat().st_ino
        here.write_bytes(b"0")
        self.until(lambda: there.stat().st_size == 1, "the new version")
        self.assertEqual(there.stat().st_ino, number)
        with there.open("rb") as reader:
            here.write_bytes(b"00")  # its number changes at a moment that could lie within a `cp`; see test_serials
            self.until(lambda: there.stat().st_size == 2, "the version after the reader's")
            change_and_copy()
            self.assertEqual(reader.read(), b"0")
        with there.open("rb") as follower:  # as `tail -F`
            here.write_bytes(b"4444")
            self.until(lambda: there.stat().st_ino != os.fstat(follower.fileno()).st_ino, "the sign of a new version")

    def locks(self):
        path = self.a / "job.lock"
        path.touch()
        with path.open("rb") as first:
            fcntl.flock(first, fcntl.LOCK_EX)
            (self.b / "job.lock").write_bytes(b"other")
            with path.open("rb") as second:
                self.assertEqual(second.read(), b"other")
                self.refused(errno.EAGAIN, fcntl.flock, second, fcntl.LOCK_SH | fcntl.LOCK_NB)
            self.assertEqual(subprocess.run(["flock", "-w", "0.1", path, "true"]).returncode, 1)
            waiter = self.launch("flock", path, "true")
            self.until_waiting(waiter)
            (self.a / "busy").mkdir()
            (self.a / "busy").rename(self.a / "waits for no lock")
            self.assertIsNone(waiter.poll())
        self.ends(waiter)

    def record_locks(self):
        path = self.a / "job.lock"

        def holder():
            with path.open("rb") as file:
                question = struct.pack("hhqqi4x", fcntl.F_WRLCK, 0, 0, 0, 0)
                return struct.unpack("hhqqi4x", fcntl.fcntl(file, fcntl.F_GETLK, question))

        script = f"""
import fcntl, signal
file = open({str(path)!r}, "r+"); fcntl.lockf(file, fcntl.LOCK_EX, 5, 10); print(flush=True)
signal.sigwait([signal.SIGUSR1]); open({str(path)!r}).close(); print(flush=True); signal.pause()"""
        other = self.launch(sys.executable, "-c", f"import signal; signal.pthread_sigmask(0, [signal.SIGUSR1]){script}")
        other.stdout.readline()
        (self.b / "job.lock").write_bytes(b"again")
        self.assertEqual(holder(), (fcntl.F_WRLCK, 0, 10, 5, other.pid))
        other.send_signal(signal.SIGUSR1)
        other.stdout.readline()
        self.assertEqual(holder()[0], fcntl.F_UNLCK)

    def shared_logs(self):
        logs = {name: self.opened(self.a / name) for name in ("rotated", "deleted", "linked")}
        for name, log in logs.items():
            log.write(b"1")
            os.fsync(log)
            with (self.b / name).open("ab") as other:
                other.write(b"2")
            log.write(b"3")
            os.fsync(log)
            with (self.b / name).open("ab") as other:
                other.write(b"4")
            self.assertEqual((self.a / name).read_bytes(), b"1234")
            log.write(b"5")
        (self.a / "rotated").rename(self.a / "rotated.1")
        (self.a / "deleted").unlink()
        (self.b / "linked").unlink()
        (self.b / "linked").symlink_to("target")
        outlast_cache()
        logs["rotated"].close()
        logs["deleted"].close()
        self.refused(errno.ESTALE, logs["linked"].close)
        self.assertEqual(((self.b / "rotated.1").read_bytes(), os.readlink(self.b / "linked")), (b"12345", "target"))
        self.assertEqual({"rotated", "deleted"} & set(os.listdir(self.b)), set())

    def folder_race(self):
        def publish(mount, number, start):
            (own := mount / f"{mount.name}{number}").mkdir()
            (own / mount.name).touch()
            start.wait()
            try:
                own.rename(mount / f"lock{number}")
            except OSError as error:
                return error.errno, os.listdir(own) == [mount.name]
            return 0, os.listdir(mount / f"lock{number}") == [mount.name]

        with ThreadPoolExecutor(2) as pool:
            for number in range(10):
                outcomes = pool.map(publish, (self.a, self.b), [number] * 2, [Barrier(2, timeout=60)] * 2)
                self.assertEqual(sorted(outcomes), [(0, True), (errno.ENOTEMPTY, True)])

    def change_times(self):
        self.dfs("put", "-", "timed", data=b"bytes")
        (self.a / "own").write_bytes(b"bytes")
        before, own = (self.a / "timed").stat(), (self.a / "own").stat()
        (self.b / "timed").rename(self.b / "renamed")
        renamed = (self.a / "renamed").stat()
        (self.b / "renamed").chmod(0o600)
        outlast_cache()
        changed = (self.a / "renamed").stat()
        self.assertTrue(before.st_ctime_ns < renamed.st_ctime_ns < changed.st_ctime_ns)
        self.assertEqual(changed.st_mtime_ns, before.st_mtime_ns)
        self.assertEqual((self.a / "own").stat().st_ctime_ns, own.st_ctime_ns)

    def new_mount(self):
        for name in ("january", "march"):
            (self.a / "p" / name).mkdir(parents=True)
            os.utime(self.a / "p" / name, (5, 5))
            (self.a / "p" / name / "notes").touch()
        os.utime(self.a / "p/march", (7, 7))
        self.dfs("put", "-", "p/unmarked/notes", data=b"")
        changed = (self.a / "p/january").stat().st_mtime_ns
        self.assertGreater(changed, 10**18)
        self.until(lambda: (self.b / "p/january").stat().st_mtime_ns > changed - 10**10, "the folder's time")
        names = ["january", "january/notes", "march", "march/notes", "unmarked"]
        numbers = {name: (self.b / "p" / name).stat().st_ino for name in names}
        self.assertEqual(len(set(numbers.values())), len(names))
        folder = self.mount("c") / "p"
        self.assertEqual({each.name: each.inode() for each in os.scandir(folder)}, {n: numbers[n] for n in names[::2]})
        self.assertEqual({name: (folder / name).stat().st_ino for name in reversed(names)}, numbers)
        self.assertEqual((folder / "march").stat().st_mtime, 7)
        (self.a / "p/march/notes").rename(self.a / "p/march/old")
        (self.a / "p/march/notes").write_bytes(b"new")
        self.assertEqual((folder / "march/notes").read_bytes(), b"new")
        self.assertFalse((folder / "march/notes").samefile(folder / "march/old"))


class DurabilityTests(PromiseCase):
    def test_durability(self):
        """Synced writes outlive a crash, open files are stored unasked, and an outage traps no program."""
        self.witness = self.mount("witness")
        unsynced = self.opened(self.mount("quiet") / "unsynced.log")
        unsynced.write(b"line\n")
        self.put_off_unasked_stores()
        for step in (self.killed, self.killed_while_syncing, self.terminated):
            step()
        self.until(lambda: "unsynced.log" in os.listdir(self.witness), "the store that nobody asked for")
        self.assertEqual((self.witness / "unsynced.log").read_bytes(), b"line\n")
        for step in (self.power_cut_while_syncing, self.outage):
            step()
        unsynced.close()
        self.log()

    def while_syncing(self, name, fault, repair=lambda: None):
        """Let a fault hit a program that changes scattered pages and syncs, again and again."""
        folder, pid = self.mount_process(name)
        random = Random(1)
        content = bytearray(random.randbytes(1 << 20))
        (folder / name).write_bytes(content)
        file = self.opened(folder / name, "r+b")
        synced = [bytes(content)]
        had = []  # since the last fsync

        def work():
            with contextlib.suppress(OSError):
                while True:
                    for offset in random.sample(range(len(content)), 3):
                        content[offset : offset + 4096] = page = random.randbytes(4096)
                        had.append(bytes(content))
                        os.pwrite(file.fileno(), page, offset)
                    os.fsync(file)
                    synced.append(had.pop())
                    had.clear()

        with ThreadPoolExecutor(1) as pool:
            working = pool.submit(work)
            try:
                self.until(lambda: len(synced) > 10 or working.done(), "ten drafts")
                fault()
            finally:
                os.kill(pid, signal.SIGKILL)
        working.result()
        repair()
        self.assertGreater(len(synced), 10)
        self.assertTrue((self.witness / name).read_bytes() in (synced[-1], *had))

    def killed_while_syncing(self):
        self.while_syncing("killed", lambda: None)

    def power_cut_while_syncing(self):
        def boot():
            self.machine = self.power_on(self.machine)

        self.while_syncing("cut", lambda: self.power_off(self.machine), boot)

    def killed(self):
        folder, pid = self.mount_process("a")
        ways = [access | sync for access in (os.O_RDWR, os.O_WRONLY, os.O_WRONLY | os.O_APPEND) for sync in (
            os.O_SYNC, os.O_DSYNC, 0)]  # fmt: skip
        descriptors = [os.open(folder / str(flags), flags | os.O_CREAT) for flags in ways]
        for flags, descriptor in zip(ways, descriptors, strict=True):
            self.addCleanup(os.closerange, descriptor, descriptor + 1)
            for at in (0, 7):
                pwrite(descriptor, b"booked\n", at, 0 if flags & os.O_DSYNC else RWF_DSYNC)
        (folder / "synced").mkdir()
        self.opened(folder / "synced/named", "wb")
        os.fsync(descriptor := os.open(folder / "synced", os.O_RDONLY))
        os.close(descriptor)
        contents = {"large": os.urandom(300_000), "small": b"one line\n"}
        (folder / "open").mkdir()
        for name, content in contents.items():
            file = self.opened(folder / "open" / name, "wb")
            file.write(content[:-5])
            file.write(content[-5:])
        self.mount("beside")
        self.assertNotIn("earlier mount", self.log())
        os.kill(pid, signal.SIGKILL)
        self.assertEqual([(self.witness / str(flags)).read_bytes() for flags in ways], [b"booked\n" * 2] * len(ways))
        self.assertEqual(os.listdir(self.witness / "synced"), ["named"])
        self.until(lambda: fusermount._is_dead(folder), "the end of the mount")
        self.mount("a")
        for name, content in contents.items():
            (copy,) = Path(self.folder, "state/mount").glob(f"open%2F{name}.*")
            self.assertTrue(copy.read_bytes() == content, name)
            self.assertIn(f"{copy} was left by an earlier mount", self.log())

    def terminated(self):
        folder, pid = self.mount_process("b")
        (folder / "service.log").touch()
        with (folder / "service.log").open("ab", 0) as log:
            log.write(b"before\n")
            os.kill(pid, signal.SIGTERM)
            self.until(lambda: (self.witness / "service.log").read_bytes() == b"before\n", "the open file")
            log.write(b"after\n")
            self.until(lambda: (self.witness / "service.log").read_bytes() == b"before\nafter\n", "its next line")

    def outage(self):
        patient, hasty = self.mount("patient", DFS_PATIENCE="600"), self.mount("hasty", DFS_PATIENCE="4")
        log, table = self.opened(hasty / "log"), self.opened(hasty / "table", "w+b")
        for file in (log, table):
            file.write(b"1")
            os.fsync(file)
        writer = "import signal, sys; (f := open(sys.argv[1], 'wb', 0)).write(b'x'); print(flush=True); signal.pause()"
        stopped = self.launch(sys.executable, "-c", writer, patient / "stopped")
        stopped.stdout.readline()
        ending, pid = self.mount_process("ending")
        unstored = self.opened(ending / "unstored", "wb")
        unstored.write(b"1")
        self.power_off(self.machine)
        os.kill(pid, signal.SIGTERM)
        stopped.terminate()  # it closes the file as it dies, and must not wait for the store
        self.assertEqual(stopped.wait(30), -signal.SIGTERM)
        script = "import os, signal, sys; signal.signal(signal.SIGUSR1, lambda *_: 0); os.stat(sys.argv[1])"
        calm = self.launch(sys.executable, "-c", script, patient / "table")
        self.until_waiting(calm)
        calm.send_signal(signal.SIGUSR1)
        for number, words in (
            (signal.SIGTERM, ["ls", patient / "missing"]),
            (signal.SIGKILL, ["ls", patient]),
            (signal.SIGINT, [sys.executable, "-c", script.replace("USR1", "INT"), patient / "log"]),
        ):
            process = self.launch(*words)
            self.until_waiting(process)
            process.send_signal(number)
            self.assertNotEqual(process.wait(30), 0)
        with ThreadPoolExecutor(2) as pool:
            for file in (log, table):
                file.write(b"2")
            list(pool.map(lambda file: self.refused(errno.EIO, os.fsync, file), (log, table)))
        self.assertEqual(self.kept(), b"\0002")
        self.refused(errno.EIO, unstored.close)  # a mount that was told to stop does not wait for an hour
        self.machine = self.power_on(self.machine)
        self.ends(calm)
        (patient / "first").write_bytes(b"store")  # so the disks are back, for which the hasty mount would not wait
        for file in (log, table):
            file.write(b"3")
            file.close()
        self.assertEqual([(patient / name).read_bytes() for name in ("log", "table")], [b"13", b"123"])
        self.until(lambda: "stopped" in os.listdir(hasty), "the store that outlasted its program")
