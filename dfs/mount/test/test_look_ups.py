"""Look-ups and listings ask the cluster seldom, and what they tell the kernel is at most a second old."""

from random import Random
from struct import unpack_from

from twisted.trial.unittest import SynchronousTestCase

from dfs.client.errors import Forbidden
from dfs.client.test.fakes import FakeCluster
from dfs.mount.inodes import CACHE_SECONDS, Inodes
from dfs.mount.namespace import Namespace
from dfs.mount.operations import ENTRY, NAME, NO_ENTRY, SECOND, Operations, Request
from dfs.mount.scans import MAX_AGE
from dfs.protocol.messages import ListFiles

NAMES = [f"{number:03}" for number in range(200)]


class LookUpCase(SynchronousTestCase):
    def setUp(self):
        self.cluster = FakeCluster()
        self.client = self.cluster.client
        self.store(*NAMES)
        self.mount()

    def mount(self):
        self.inodes = Inodes(self.cluster.host.reactor, "")
        self.namespace = Namespace(self.client, self.inodes, None)
        self.operations = Operations(self.inodes, self.namespace, None)

    def store(self, *names, content=b""):
        for name in names:
            self.cluster.run(self.client.upload(content, name, replace=True))

    def request(self, part="", thread=1):
        return Request(self.inodes.root, (0, 0), thread, memoryview(part.encode()), 0)

    def look_up(self, part, thread=1):
        """The inode of a name.  ``valid_for`` becomes the seconds for which the kernel may keep it."""
        answer = self.cluster.run(self.operations.lookup(self.request(part, thread)))
        number, seconds, _, rest_ns, _ = ENTRY.unpack_from(answer)
        self.valid_for = seconds + rest_ns / SECOND
        return self.inodes.known[number]

    def requests_for(self, parts):
        self.cluster.metadata.asked.clear()
        self.assertEqual([self.look_up(part).name.rstrip("/") for part in parts], parts)
        return len(self.cluster.metadata.of(ListFiles))


class ScanTests(LookUpCase):
    def begin_scan(self):
        """Look up the names below 050.  Those behind it are then fetched ahead."""
        self.requests_for(NAMES[:49])
        self.assertEqual(self.requests_for(["049"]), 0)

    def test_in_order(self):
        """Files that are looked up in order share their requests."""
        self.assertLess(self.requests_for(NAMES), 30)

    def test_without_order(self):
        """Nothing is fetched ahead for look-ups in random order."""
        self.assertEqual(self.requests_for(Random(1).sample(NAMES, 200)), 200)

    def test_slow_program(self):
        """A program for which the names are always too old makes at most a twelfth more requests."""
        requests = 0
        for part in NAMES:
            requests += self.requests_for([part])
            self.cluster.world.run(MAX_AGE)
        self.assertLessEqual(requests, 200 + 200 // 12)

    def test_age(self):
        """The kernel keeps a name that was fetched ahead until it is a second old, and an old one is not used."""
        self.begin_scan()
        self.assertAlmostEqual(self.valid_for, CACHE_SECONDS - MAX_AGE)
        self.store("050", content=b"new")
        self.cluster.world.run(MAX_AGE)
        self.assertEqual((self.look_up("050").size, self.valid_for), (3, CACHE_SECONDS))

    def test_other_thread(self):
        """Another thread asks the cluster, and the scan does not bring back the version that was replaced."""
        self.begin_scan()
        self.store("050", content=b"new")
        self.assertEqual([self.look_up("050", thread).size for thread in (2, 1)], [3, 3])

    def test_deleted_here(self):
        """A file that this mount deletes is gone at once."""
        self.begin_scan()
        self.cluster.run(self.namespace.unlink(self.inodes.root, "050"))
        self.assertRaises(FileNotFoundError, self.look_up, "050")

    def test_created_elsewhere(self):
        """A file that is newer than the fetched names is found."""
        self.begin_scan()
        self.store("0500")
        self.assertEqual(self.look_up("0500").name, "0500")

    def test_hidden_by_a_folder(self):
        """A folder hides the file of its name, wherever a page ends between the two."""
        for at, part in enumerate(NAMES[16:40], 16):
            self.store(f"{part}/x")
            self.mount()
            self.requests_for(NAMES[:at])
            self.assertTrue(self.look_up(part).is_folder, part)
            self.cluster.run(self.client.delete(f"{part}/x"))

    def test_folder_is_forbidden(self):
        """A user who may not list the whole folder finds its files all the same."""

        async def refuse(*arguments, **options):
            raise Forbidden("no right to list")

        self.patch(type(self.client.folders), "page", refuse)
        self.assertEqual(self.requests_for(NAMES), 200)


class ListingTests(LookUpCase):
    def setUp(self):
        super().setUp()
        self.handle = unpack_from("=Q", self.cluster.run(self.operations.opendir(self.request())))[0]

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
