"""How the programs of a machine learn which advertised host is their own."""

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from dfs.runtime import own_hosts

PUBLISH = """
import sys
from dfs.runtime import own_hosts
own_hosts.SERVICE_FOLDER = sys.argv[1]
own_hosts.publish({"nas.vpn": "127.0.0.1"})
print(own_hosts.find(), flush=True)
sys.stdin.read()
"""


class OwnHostsTests(SynchronousTestCase):
    def test_of_flags(self):
        """The advertised host is reached by loopback, unless the servers listen at one address only."""
        for advertise, address, expected in (
            ("", "", {}),
            ("", "192.168.1.10", {}),
            ("100.64.0.1", "", {"100.64.0.1": "127.0.0.1"}),
            ("nas.vpn", "", {"nas.vpn": "127.0.0.1"}),
            ("fd7a::1", "", {"fd7a::1": "::1"}),
            ("nas.vpn", "192.168.1.10", {"nas.vpn": "192.168.1.10"}),
        ):
            self.assertEqual(own_hosts.of_flags(advertise, address), expected)

    def test_foreign_files(self):
        """Nothing else of such a name stops a program."""
        folder = Path(self.mktemp())
        folder.mkdir()
        self.patch(own_hosts, "SERVICE_FOLDER", str(folder))
        self.patch(os, "environ", {"XDG_CONFIG_HOME": str(folder)})
        for number, content in enumerate((b"", b"null", b"5", b"\xff", b"[1, 2]")):
            (folder / f"{own_hosts.PREFIX}{number}").write_bytes(content)
        (folder / f"{own_hosts.PREFIX}folder").mkdir()
        self.assertEqual(own_hosts.find(), {})

    def test_published(self):
        """Another program finds the host while `dfs serve` runs, and only in the same network."""
        for has_service in (False, True):
            folder = tempfile.mkdtemp()
            self.addCleanup(shutil.rmtree, folder)
            service = f"{folder}/run"
            if has_service:
                os.mkdir(service)
            self.patch(own_hosts, "SERVICE_FOLDER", service)
            self.patch(os, "environ", {"XDG_CONFIG_HOME": f"{folder}/{'other' if has_service else 'same'}"})

            command = [sys.executable, "-c", PUBLISH, service]
            variables = {"XDG_CONFIG_HOME": f"{folder}/same"}
            with subprocess.Popen(command, env=variables, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as serve:
                self.assertIn(b"nas.vpn", serve.stdout.readline())
                self.assertEqual(own_hosts.find(), {"nas.vpn": "127.0.0.1"})
                elsewhere = self.patch(own_hosts, "_network", lambda: "another")
                self.assertEqual(own_hosts.find(), {})
                elsewhere.restore()
            self.assertEqual(own_hosts.find(), {})
