"""The targets of notifications are stored sealed with the cluster's key."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.client.admin.keys import Rotation
from dfs.metaserver.access.user_keys import UserKeys
from dfs.protocol.messages import NotifyTarget
from dfs.simulation.cluster.cluster import SimulatedCluster
from dfs.simulation.cluster.inspection import machine_of
from dfs.simulation.world.host import World
from dfs.test.marks import slow

PROBLEMS = NotifyTarget("http://me:SECRET@hook.invalid/")
EVENTS = NotifyTarget("http://app.invalid/", name="app", token=b"SECRET")


class SealedTargetTests(SynchronousTestCase):
    def setUp(self):
        self.cluster = SimulatedCluster(World(1))
        self.cluster.start()
        self.do = self.cluster.run
        self.do(self.cluster.wait_ready())
        self.cluster.login = self.do(self.do(self.cluster.client().enter()).users.add("operator", admin=True))
        self.client = self.cluster.client()
        self.notify = self.do(self.client.enter()).notify

    def add(self):
        for target in PROBLEMS, EVENTS:
            self.do(self.notify.add(target.text, name=target.name, token=target.token.decode()))

    def listed(self):
        return [each.target for each in self.do(self.notify.list()).deliveries]

    def on_disks(self):
        """All bytes that the metadata servers have stored."""

        def read(disk, path):
            if disk.stat(path).is_folder:
                return b"".join(read(disk, f"{path.rstrip('/')}/{name}") for name in disk.list_folder(path))
            file = disk.open(path, writable=False)
            return file.pread(file.size(), 0)

        return b"".join(read(node.host.disk, "/") for node in self.cluster.meta.values())

    @slow
    def test_no_disk_shows_them(self):
        """A target is still listed whole, added only once, and removed by its URL."""
        self.add()
        self.add()
        self.assertEqual(self.listed(), [PROBLEMS, EVENTS])
        self.do(self.notify.remove(PROBLEMS))
        self.assertEqual(self.listed(), [EVENTS])
        self.assertTrue(b"operator" in self.on_disks())
        self.assertFalse(b"SECRET" in self.on_disks())

    @slow
    def test_upgrade_and_rotation(self):
        """Targets of an earlier release get sealed, and outlive the cluster key that sealed them."""
        older = self.patch(UserKeys, "seal_notify_target", lambda _, target: target)
        self.add()
        older.restore()
        for step in Rotation.rotate, Rotation.retire:
            self.cluster.world.run(10.0)
            self.do(self.client.change_keys(step))
        self.assertEqual(self.listed(), [PROBLEMS, EVENTS])
        self.do(self.notify.remove(PROBLEMS))
        self.assertEqual(self.listed(), [EVENTS])
        for _, server in self.cluster.meta_servers():
            self.assertNotIn("SECRET", repr(machine_of(server).accounts.notify_targets))
