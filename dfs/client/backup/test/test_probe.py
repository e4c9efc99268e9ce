"""The test of a target before it is stored."""

from dfs.client.backup.mirrors import Target
from dfs.client.backup.probe import ABANDONED_AFTER, PROBE_PREFIX
from dfs.client.errors import PermissionDenied
from dfs.client.sync.test.services import AMAZON, B2, error
from dfs.client.sync.test.test_services import ServiceCase


class ProbeTests(ServiceCase):
    def probe(self):
        return self.do(self.fs.mirrors.test_target(Target("s3://backup/p", self.service.url, "key", "secret")))

    def test_one_after_another(self):
        """A test that follows another at once passes, although the service reorders hasty writes of one key."""
        self.serve(B2)
        self.probe()
        self.probe()
        self.assertEqual((self.service.hasty, self.service.objects()), ([], {}))

    def test_abandoned(self):
        """The object of a test that was cut short is deleted by a later one, once no test can still be reading it."""
        self.serve(AMAZON)
        self.store({f"{PROBE_PREFIX}mine": (b"a file", {})})
        self.sync("dfs:a/", "s3://backup/p/")
        files = set(self.service.objects())

        def refuse_reading(request, answer):
            return error(403, "AccessDenied") if request.method == "GET" and PROBE_PREFIX in request.key else answer

        self.service.tamper = refuse_reading
        self.assertRaises(PermissionDenied, self.probe)
        self.service.tamper = lambda request, answer: answer
        self.probe()
        self.assertEqual(len(self.service.objects().keys() - files), 1)

        self.world.run(ABANDONED_AFTER + 2)
        self.probe()
        self.assertEqual(set(self.service.objects()), files)
