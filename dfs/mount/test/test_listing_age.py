"""What a listing tells the kernel is at most a second old."""

from struct import unpack_from

from twisted.trial.unittest import SynchronousTestCase

from dfs.client.test.fakes import FakeCluster
from dfs.mount.files import Files
from dfs.mount.inodes import Inodes
from dfs.mount.namespace import Namespace
from dfs.mount.operations import ENTRY, NAME, NO_ENTRY, SECOND, Operations, Request
from dfs.mount.sending import WriteOptions

NAMES = [f"{number:03}" for number in range(200)]


class ListingTests(SynchronousTestCase):
    def setUp(self):
        self.cluster = FakeCluster()
        client = self.cluster.client
        for name in NAMES:
            self.cluster.run(client.upload(b"", name))
        self.inodes = Inodes(self.cluster.host.reactor, "")
        files = Files(client, None, self.inodes, WriteOptions("/unused", None, None), self.fail)
        self.operations = Operations(self.inodes, Namespace(client, self.inodes, files), files)
        self.handle = unpack_from("=Q", self.cluster.run(self.operations.opendir(self.request())))[0]

    def request(self):
        return Request(self.inodes.root, (0, 0), 1, memoryview(b""), 0)

    def read(self, position):
        """The names of one answer, each with the seconds for which the kernel may keep it."""
        answer = self.cluster.run(self.operations.readdirplus(self.request(), self.handle, position, 4096))
        found = {}
        while answer:
            _, seconds, _, rest_ns, _ = ENTRY.unpack_from(answer)
            length = NAME.unpack_from(answer, len(NO_ENTRY))[2]
            answer = answer[len(NO_ENTRY) + NAME.size :]
            found[answer[:length].decode()] = seconds + rest_ns / SECOND
            answer = answer[length + -length % 8 :]
        return found

    def test_first_answer(self):
        """The first answer has stored names beside the dots, and the further answers have the rest, each name once."""
        names = list(self.read(0))
        self.assertEqual(names[:3], [".", "..", "000"])
        while more := self.read(len(names)):
            names += more
        self.assertEqual(names[2:], NAMES)

    def test_age(self):
        """The kernel keeps a name until its page is a second old."""
        position = len(self.read(0))
        self.cluster.world.run(0.6)
        self.assertTrue(all(0.3 < seconds <= 0.4 for seconds in self.read(position).values()))
