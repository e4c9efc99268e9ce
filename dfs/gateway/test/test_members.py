"""A gateway follows the metadata servers when `dfs serve` tells it that they have moved."""

from attrs import evolve

from dfs.gateway.server import Gateway
from dfs.gateway.test.simulated import BOX, GatewayCase, outcome


class MovedMembersTests(GatewayCase):
    def setUp(self):
        super().setUp()
        services = self.gateway.services
        stale = evolve(services.config, meta=(f"{self.meta.ip}:9",), patience=2.0)
        self.gateway = Gateway(stale, services.runtime)

    def test_after_a_request(self):
        """None of its addresses answers until it is told the new ones."""
        self.assertEqual(outcome(self.s3.list_objects_v2), "ServiceUnavailable")
        self.gateway.members_moved(self.cluster.peers)
        self.assertEqual(self.s3.list_objects_v2(**BOX)["KeyCount"], 0)

    def test_before_the_first_request(self):
        """Its client is made with the new addresses."""
        self.gateway.members_moved(self.cluster.peers)
        self.assertEqual(self.s3.list_objects_v2(**BOX)["KeyCount"], 0)
