"""`dfs serve` on the hosts of the laboratory, with ext4 on loop devices."""

import os
from contextlib import ExitStack
from pathlib import Path

from twisted.trial.unittest import SkipTest

from bench.lab.disks import LoopDisk
from bench.lab.network import Network, NotPermitted
from bench.lab.spinning import SpinningDisk
from dfs.test.functional.served import ServeCase
from dfs.test.harness import ServeCluster
from dfs.test.harness.fork import enter_network

CLIENT = 5
SIZE = 1500 << 20


class Laboratory(ServeCluster):
    """Gives a test the hosts and the loop disks of the laboratory.  Raises SkipTest where this machine cannot make
    them.
    """

    def make_hosts(self) -> None:
        """Make the hosts, and move the calling thread into the network namespace of the host ``CLIENT``."""
        self.cleanup = ExitStack()
        self.at_end(self.cleanup.close)
        try:
            self.lab = Network(Path(self.folder), self.cleanup)
        except NotPermitted as error:
            raise SkipTest(str(error)) from None
        own = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
        self.cleanup.callback(os.close, own)
        self.cleanup.callback(enter_network, f"/proc/self/fd/{own}")
        enter_network(self.namespace(CLIENT))

    def namespace(self, host: int) -> str:
        return self.lab.path_of(host)

    def on(self, host: int) -> list[str]:
        return self.lab.on(host)

    def disk(self, name: str) -> LoopDisk:
        try:
            return LoopDisk(Path(self.folder), name, self.cleanup, SIZE)
        except NotPermitted as error:
            raise SkipTest(str(error)) from None

    def spinning_disk(self, name: str, size: int = SIZE) -> SpinningDisk:
        try:
            return SpinningDisk(Path(self.folder), name, self.cleanup, size)
        except NotPermitted as error:
            raise SkipTest(str(error)) from None

    def remount(self, disk: LoopDisk, path: Path) -> None:
        disk.unmount()
        path.mkdir(exist_ok=True)
        disk.path = path
        disk.mount()


class LabCase(ServeCase, Laboratory):
    """The base of tests that run `dfs serve` in the laboratory, with default settings.  The test itself runs on the
    host ``CLIENT``.
    """

    def run_cleanups(self) -> None:
        """Run the cleanups of a case that a program has driven.  Trial runs them only under its own runner."""
        while self._cleanups:
            function, arguments, keywords = self._cleanups.pop()
            function(*arguments, **keywords)

    def setUp(self) -> None:
        super().setUp()
        self.environment = {name: value for name, value in self.environment.items() if not name.startswith("DFS_")}
        self.make_hosts()
