"""The test of a target before it is stored."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.client.backup.mirrors import Target
from dfs.client.backup.probe import ABANDONED_AFTER, PROBE_PREFIX
from dfs.client.backup.target.bucket_history import check_spares_files, length_in_words
from dfs.client.errors import BadRequest, PermissionDenied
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

    def test_order(self):
        """A service that lists in another order is refused for a mirror."""
        self.serve(AMAZON)
        in_order = self.service._list
        self.patch(self.service, "_list", lambda objects, query: in_order(objects[1:2] + objects[:1], query))
        target = Target("s3://backup/p", self.service.url, "key", "secret")
        refusal = self.assertRaises(BadRequest, self.do, self.fs.mirrors.set_up("n", target, folder="a", encrypt=False))
        self.assertEqual(("order" in refusal.message, self.service.objects()), (True, {}))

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


class RuleTests(SynchronousTestCase):
    def rule(self, days, **more):
        return {"Status": "Enabled", "NoncurrentVersionExpiration": {"NoncurrentDays": days}} | more

    def test_length(self):
        """The shortest of the rules that cover the backup counts."""
        others = [
            self.rule(1, Status="Disabled"),
            self.rule(1, Filter={"Prefix": "logs/"}),
            self.rule(1, Filter={"And": {"Prefix": "p/", "Tags": [{"Key": "a", "Value": "b"}]}}),
        ]
        self.assertIn("for ever", length_in_words(others, "p/"))
        self.assertIn("7 days", length_in_words([*others, self.rule(90), self.rule(7, Prefix="p")], "p/"))

    def test_expiry_of_files(self):
        """A rule that would delete unchanged files is refused."""
        check_spares_files([self.rule(1, Expiration={"ExpiredObjectDeleteMarker": True})], "p/")
        self.assertRaises(BadRequest, check_spares_files, [self.rule(1, Expiration={"Days": 365})], "p/")
