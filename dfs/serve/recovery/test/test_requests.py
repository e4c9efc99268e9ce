"""A command leaves its request in the folder of a disk, which another user's `dfs serve` may have locked."""

import fcntl
import json
import os
from pathlib import Path

from twisted.internet.defer import Deferred

from dfs.cli.connect import settings_of
from dfs.cli.parse import parse
from dfs.cli.serve import command
from dfs.protocol.connecting import floor
from dfs.runtime.disk_names import DISK_FILE
from dfs.runtime.errors import CommandFailed, SettingError
from dfs.serve.contents import DISCARD_FILE, RECOVER_FILE, SET_ASIDE
from dfs.serve.machine import LOCK_TIMEOUT, Machine, ServeOptions
from dfs.serve.recovery import requests
from dfs.serve.test.test_machine import MachineCase
from dfs.test.marks import as_root

SERVICE_USER = 65534 if os.getuid() == 0 else os.getuid()


class RequestTests(MachineCase):
    def setUp(self):
        super().setUp()
        self.start(self.a, self.b)
        self.stop()
        os.chown(Path(self.a, DISK_FILE), SERVICE_USER, -1)
        self.lock = os.open(self.a, os.O_RDONLY)
        self.addCleanup(os.close, self.lock)
        fcntl.flock(self.lock, fcntl.LOCK_EX)

    def ask_to_recover(self):
        self.machine = Machine(ServeOptions((self.a, self.b), "127.0.0.1", "nas", True), self.runtime, self.told.append)
        self.wait(self.machine.find_disks())
        return Deferred.fromCoroutine(requests.send_recover(self.machine, self.runtime))

    @as_root
    def test_request_belongs_to_the_service(self):
        """The service writes its answer into that file, also after `sudo dfs meta discard`."""
        Path(self.a, SET_ASIDE).mkdir()
        asking = Deferred.fromCoroutine(requests.send_discard(f"{self.a}/{SET_ASIDE}", self.runtime))
        self.assertEqual(Path(self.a, DISCARD_FILE).stat().st_uid, SERVICE_USER)

        Path(self.a, "discard.answer").write_text(json.dumps(["erased", "", 0]))
        self.clock.advance(requests.POLL_INTERVAL)
        self.assertEqual(self.successResultOf(asking), "erased")

    def test_discard_outlasts_an_election(self):
        """It is asked for again while the cluster does not answer, but not for ever."""
        Path(self.a, SET_ASIDE).mkdir()
        asking = Deferred.fromCoroutine(requests.send_discard(f"{self.a}/{SET_ASIDE}", self.runtime))
        for seconds in requests.POLL_INTERVAL, requests.LEADER_TIMEOUT:
            self.assertNoResult(asking)
            self.assertTrue(Path(self.a, DISCARD_FILE).exists())
            Path(self.a, "discard.answer").write_text(json.dumps(["kept", "", requests.UNAVAILABLE]))
            self.clock.pump([seconds, requests.POLL_INTERVAL])
        self.assertEqual(self.failureResultOf(asking, CommandFailed).value.message, "kept")

    def test_asking_takes_no_disk(self):
        """So root may ask the service to recover, and leaves no file on any disk that the service could not use."""
        self.ask_to_recover()
        self.clock.pump([0.5] * int(4 * LOCK_TIMEOUT))
        self.assertTrue(Path(self.a, RECOVER_FILE).exists())
        self.assertEqual([disk.saved for disk in self.machine.disks], [None, None])

    def test_refused_start_writes_nothing(self):
        """Root is refused before the mark of the upgrade is made, which the service could neither read nor replace."""

        def refuse(folder, made_first):
            raise SettingError(f"{folder} belongs to another user")

        self.patch(command, "check_owner", refuse)
        self.patch(floor, "check_members", lambda cluster, members: None)
        options = parse(["serve", "--any-folder", "--meta", "other.invalid:7001", self.a, self.b])
        options.disk_keys = None
        options.index_memory = None
        self.assertRaises(SettingError, self.wait, command._serve(options, settings_of(options), self.runtime))
        self.assertEqual(list(Path(self.folder).glob(f"*/{floor.FILE}")), [])

    def test_server_that_is_ending(self):
        """It is not asked, and the command goes on to recover by itself."""
        asking = self.ask_to_recover()
        fcntl.flock(self.lock, fcntl.LOCK_UN)
        self.clock.pump([0.5] * int(4 * LOCK_TIMEOUT))
        self.assertEqual(self.successResultOf(asking), "")
