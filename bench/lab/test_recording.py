"""What somebody sees who records the laboratory's switch."""

import subprocess
import sys

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from bench.lab.cluster import LinkCluster, laboratory
from bench.lab.network import SWITCH, NotPermitted

RECORD = """
import select, socket, sys
tap = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3))
tap.setsockopt(socket.SOL_SOCKET, 33, 64 << 20)  # SO_RCVBUFFORCE: no packet is lost
print(flush=True)
packets = []
while tap in select.select([tap, sys.stdin], [], [])[0]:
    packets.append(tap.recv(1 << 17))
sys.stdout.buffer.write(b"".join(packets))
"""
CONTENT = b"the content " * 100_000


def record(cluster: LinkCluster, name: str) -> bytes:
    """All packets between all hosts while a file goes up and down."""
    command = [*cluster.network.on(SWITCH), sys.executable, "-c", RECORD]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as recorder:
        assert recorder.stdout is not None
        recorder.stdout.readline()
        cluster.upload(name)
        cluster.download(name)
        return recorder.communicate()[0]


class RecordingTests(SynchronousTestCase):
    def test_nothing_readable(self) -> None:
        """Neither name nor bytes of a user's file are on the network; those of a guest are."""
        try:
            with laboratory() as cluster:
                cluster.file.write_bytes(CONTENT)
                of_user = record(cluster, "the name 1")
                cluster.run_dfs("protect", "off").check_returncode()
                cluster.run_dfs("logout").check_returncode()
                of_guest = record(cluster, "the name 2")
        except NotPermitted as error:
            raise SkipTest(str(error)) from error
        self.assertGreater(len(of_user), 4 * len(CONTENT))
        for text in (b"the name", b"the content"):
            self.assertEqual((text in of_user, text in of_guest), (False, True), text)
