"""What a machine does to a daemon, on real processes: signals, a terminal that closes, and the files of a NAS."""

import contextlib
import os
import pty
import shutil
import signal
import socket
import ssl
import sys
from pathlib import Path

from dfs.gateway.certificate import self_signed
from dfs.test.functional.cluster import TIMEOUT
from dfs.test.functional.served import ServeCase, is_running

KEPT = "the former certificate stays in use"
TWISTD = [sys.executable, "-c", "from twisted.scripts.twistd import run; run()", "-n", "--pidfile="]
IN_TERMINAL = """
import os, signal, sys
signal.signal(signal.SIGHUP, getattr(signal, sys.argv[2]))
os.setsid()
os.dup2(os.open(sys.argv[1], os.O_RDWR), 0)
os.execv(sys.argv[3], sys.argv[3:])
"""


def catches_hangup(pid):
    caught = Path(f"/proc/{pid}/status").read_text().partition("SigCgt:")[2].split()[0]
    return int(caught, 16) >> (signal.SIGHUP - 1) & 1


class HangupTests(ServeCase):
    def renew(self, name):
        """Put a new certificate for this name into the files.  Returns the flags that name them."""
        folder = Path(self.folder)
        for source, target in zip(self_signed(folder / name, [name]), ("cert", "key"), strict=True):
            shutil.copy(source, folder / target)
        return [f"--cert={folder}/cert", f"--cert-key={folder}/key"]

    def shows(self, name):
        """Whether the gateway shows the certificate for this name."""
        context = ssl.create_default_context(cafile=f"{self.folder}/{name}/certificate.pem")
        with contextlib.suppress(OSError), socket.create_connection((self.address(1), 9443), TIMEOUT) as plain:
            context.wrap_socket(plain, server_hostname=name).close()
            return True
        return False

    def assert_reloads(self, program, send, log):
        """The regular check warns of a bad certificate only once, so a second warning is the work of the signal."""
        Path(self.folder, "key").write_text("half a key")
        self.until(lambda: send() or log().count(KEPT) >= 2, "a second warning")
        self.assertTrue(self.shows("first"))
        self.renew("second")
        send()
        self.until(lambda: self.shows("second"), "the new certificate")
        self.assertIsNone(program.process.poll())

    def in_terminal(self, name, command, disposition="SIG_DFL"):
        """Start a command with a controlling terminal.  Returns it, and the file whose closing hangs up."""
        master, slave = pty.openpty()
        self.addCleanup(os.close, slave)
        window = os.fdopen(master, "rb", buffering=0)
        self.addCleanup(window.close)
        words = [sys.executable, "-c", IN_TERMINAL, os.ttyname(slave), disposition, *command]
        return self.spawn_logged(name, words, env=self.environment), window

    def serve_in_terminal(self, disposition):
        words = ["serve", "-v", "--address", self.address(1), *self.renew("first"), *self.disks("one")]
        served, window = self.in_terminal("serve", [sys.executable, "-m", "dfs.cli.entry", *words], disposition)
        return self.serving(served), window

    def test_serve(self):
        """SIGHUP reloads and ends nothing, even if all processes get it.  A terminal that hangs up stops them all."""
        served, window = self.serve_in_terminal("SIG_DFL")
        family = served.family()
        served.signal(signal.SIGHUP)
        self.assert_reloads(served, lambda: served.process.send_signal(signal.SIGHUP), lambda: served.errors)
        self.assertEqual(served.family(), family)
        self.assertNotIn("is started again", served.errors)

        window.close()
        self.assertEqual(served.process.wait(TIMEOUT), 0, served.errors)
        self.until(lambda: not any(map(is_running, family)), "the end of all processes")

    def test_nohup(self):
        """Under `nohup` it outlives its terminal, and still reloads."""
        served, window = self.serve_in_terminal("SIG_IGN")
        window.close()
        self.assert_reloads(served, lambda: served.process.send_signal(signal.SIGHUP), lambda: served.errors)
        self.assertEqual(served.stop(), 0)

    def key_flag(self):
        key_file = Path(self.folder, "cluster.key")
        key_file.touch(0o600)
        key_file.write_text(os.urandom(32).hex())
        return f"--key-file={key_file}"

    def test_twistd(self):
        """`twistd dfs-s3` does the same."""
        flags = [f"--meta={self.address(1)}:7001", self.key_flag(), *self.renew("first")]
        https = f"--https=tcp:9443:interface={self.address(1)}"
        gateway, window = self.in_terminal("gateway", [*TWISTD, "dfs-s3", https, *flags])
        self.until(lambda: self.shows("first"), "the gateway")
        self.assert_reloads(
            gateway, lambda: gateway.process.send_signal(signal.SIGHUP), lambda: gateway.out + gateway.errors
        )
        window.close()
        self.assertEqual(gateway.process.wait(TIMEOUT), 0)

    def test_other_daemons(self):
        """A hook may send SIGHUP to every twistd.  Those without a certificate serve on, until their terminal goes."""
        host, key = self.address(1), self.key_flag()
        roles = {
            "dfs-meta": ["--node-id=m1", f"--peers=m1={host}:7001", f"--listen=tcp:7001:interface={host}"],
            "dfs-chunk": ["--node-id=c1", f"--meta={host}:7001", f"--listen=tcp:7101:interface={host}"],
        }
        roles["dfs-chunk"].append(f"--advertise={host}:7101")
        started = [
            self.in_terminal(plugin, [*TWISTD, plugin, f"--data={self.folder}/{plugin}.data", key, *flags])
            for plugin, flags in roles.items()
        ]
        for daemon, _ in started:
            self.until(lambda daemon=daemon: catches_hangup(daemon.process.pid), "a handler of SIGHUP")
            daemon.process.send_signal(signal.SIGHUP)
        self.run_dfs("login", key, f"--meta={host}:7001")
        put = self.run_dfs("put", "-", "box/file", f"--meta={host}:7001", "--replication=1", data=b"stored")
        self.assertEqual(put.returncode, 0, put.stderr)

        for daemon, window in reversed(started):
            self.assertIsNone(daemon.process.poll())
            window.close()
            self.assertEqual(daemon.process.wait(TIMEOUT), 0)


class EndTests(ServeCase):
    def test_reason_outlives_it(self):
        """`dfs status` says why the gateway kept `dfs serve` from starting, until a start succeeds."""
        disks = self.disks("one")
        self.assertEqual(self.serve(1, disks).stop(), 0)
        failing = self.start(["--address", self.address(1), f"--cert={self.folder}/gone.pem", *disks])
        self.assertEqual(failing.process.wait(TIMEOUT), 1)
        self.assertRegex(self.dfs("status", "--json", code=5), "gateway cannot start: cannot read .*/gone.pem")

        self.assertEqual(self.serve(1, disks).stop(), 0)
        self.assertNotIn("gone.pem", self.dfs("status", "--json", code=5))

    def test_early_reasons(self):
        """So it does if the start ends before a disk is read, as when a boot lacks the disk key or the address."""
        disks = self.disks("one")
        self.assertEqual(self.serve(1, disks).stop(), 0)
        for flag, reason in {
            f"--disk-key-file={self.folder}/stick/key": "disk key file .*/stick/key is missing",
            "--address=192.0.2.99": "192.0.2.99: Cannot assign",
        }.items():
            self.assertEqual(self.start([flag, *disks]).process.wait(TIMEOUT), 2)
            self.assertRegex(self.dfs("status", "--json", code=5), rf"At \d{{4}}-\S+ it said: .*{reason}")

    def test_reason_of_a_second_one(self):
        """A start that was refused beside a running `dfs serve` is not named as the reason why that one has ended."""
        disks = self.disks("one")
        served = self.serve(1, disks)
        self.assertEqual(self.start([f"--disk-key-file={self.folder}/key", *disks]).process.wait(TIMEOUT), 2)
        self.assertEqual(served.stop(), 0)
        self.assertNotIn("disk key", self.dfs("status", "--json", code=5))


class ClutterTests(ServeCase):
    def litter(self, disk):
        """Do to every folder what a NAS, a Mac and Windows do.  Returns the new paths."""
        paths = []
        for folder, _, files in list(os.walk(disk)):
            if "@eaDir" not in folder and not os.path.exists(f"{folder}/@eaDir"):
                os.mkdir(f"{folder}/@eaDir")
                paths += [Path(folder, name) for name in ("@eaDir/x", ".DS_Store", "Thumbs.db")]
                paths += [Path(folder, f"._{name}") for name in files]
        for path in paths:
            path.write_bytes(b"theirs")
        return paths

    def test_every_folder(self):
        """A new disk with such files is taken, a used one serves on, and none of the files is touched."""
        (disk,) = self.disks("one")
        os.mkdir(disk)
        paths = self.litter(disk)
        served = self.serve(1, [disk])
        files = {"box/small": b"small", "box/large": os.urandom(3 << 20)}
        for name, content in files.items():
            self.dfs("put", "-", name, data=content)
        self.assertEqual(served.stop(), 0)

        paths += self.litter(disk)
        served = self.serve(1, [disk])
        self.assertNotIn("is started again", served.errors)
        for name, content in files.items():
            self.dfs("get", name, f"{self.folder}/copy", "--force")
            self.assertEqual(Path(self.folder, "copy").read_bytes(), content)
        self.assertEqual([path for path in paths if not path.exists()], [])
