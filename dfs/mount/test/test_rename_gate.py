"""The rename of a folder waits for the requests below its two names, and holds up only those."""

import errno
import os
import stat

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from dfs.mount.channel import Channel
from dfs.mount.inodes import Inodes, refusal
from dfs.mount.operations import LOOKUP, RENAME, Operations, Request
from dfs.mount.rename_gate import NameUse, RenameGate
from dfs.protocol.values import Properties


class GateTests(SynchronousTestCase):
    def setUp(self):
        self.inodes = Inodes(Clock(), "")
        self.gate = RenameGate(self.inodes.reactor)

    def inode(self, path):
        inode = self.inodes.root
        for part in filter(None, path.split("/")):
            inode = inode.child(part) or self.inodes.add(inode, part, stat.S_IFDIR, Properties(), 0)
        return inode

    def use(self, path, part=""):
        return self.gate.holding(NameUse([(self.inode(path), part)]))

    def rename(self, folder, old, new):
        return self.gate.holding(NameUse([(self.inode(folder), old), (self.inode(folder), new)], True))

    def admitted(self, *holdings):
        return [each.acquired.called for each in holdings]

    def test_others_go_on(self):
        """Nothing outside the two names waits, and the rename waits for none of it."""
        store = self.use("films/large")
        rename = self.rename("plans", "New folder", "2027")
        others = self.use("letters/a"), self.use("plans"), self.use("plans/2027 old"), self.rename("", "a", "b")
        self.assertTrue(all(self.admitted(store, rename, *others)))

    def test_order(self):
        """The rename waits for earlier requests below it, and later ones wait for the rename."""
        store = self.use("plans/old/large")
        rename = self.rename("plans", "old", "caf\u00e9")
        later = self.use("plans/old/a"), self.use("plans", "cafe\u0301"), self.rename("", "plans", "done")
        self.assertEqual(self.admitted(rename, *later, self.use("letters/a")), [False] * 4 + [True])
        store.release()
        self.assertEqual(self.admitted(rename, *later), [True, False, False, False])
        rename.release()
        self.assertEqual(self.admitted(*later), [True, True, False])

    def test_file_has_moved_in(self):
        """A request counts where its file is now."""
        self.use("inbox/a")
        self.inode("inbox/a").dentry.parent = self.inode("plans/old")
        self.assertEqual(self.admitted(self.rename("plans", "old", "new")), [False])


class WaitingNamespace:
    """Its calls wait until the test fails them.  ``begun`` has them by their first names."""

    def __init__(self):
        self.begun = {}
        self.lookup = self

    def look_up(self, folder, part, *_, **__):
        return self.begun.setdefault(part, Deferred())

    rename = look_up


class ChannelTests(SynchronousTestCase):
    def test_requests(self):
        """The rename of a folder passes a request that takes long, and holds up only the look-ups of its names."""
        inodes = Inodes(Clock(), "")
        inodes.add(inodes.root, "New folder", stat.S_IFDIR, Properties(), 0)
        namespace = WaitingNamespace()
        kernel = os.open(os.devnull, os.O_WRONLY)
        self.addCleanup(os.close, kernel)
        channel = Channel(kernel, Operations(inodes, namespace, None), None, self.fail)
        requests = [(LOOKUP, b"film"), (RENAME, b"New folder\0plans"), (LOOKUP, b"plans"), (LOOKUP, b"letter")]
        for number, (operation, names) in enumerate(requests):
            request = Request(inodes.root, (0, 0), 1, memoryview(names + b"\0"), 0)
            fields = (inodes.root.number,) if operation == RENAME else ()
            self.assertNoResult(Deferred.fromCoroutine(channel._answer(operation, number, request, fields, None)))
        self.assertEqual(list(namespace.begun), ["film", "New folder", "letter"])

        for part in ("New folder", "plans", "letter", "film"):
            namespace.begun.pop(part).errback(refusal(errno.ENOENT))
            inodes.reactor.advance(0)
