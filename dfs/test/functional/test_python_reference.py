"""Every call of the Python reference works through all three modules."""

import json
import sys

from dfs.test.functional import every_call
from dfs.test.functional.cluster import RealClusterCase

REFUSED = {
    "fs.import_from", "fs.membership.remove", "fs.notify.skip",
    "fs.providers.add", "fs.providers.remove", "fs.providers.revoke",
    "fs.mirrors.check", "fs.mirrors.copy_now", "fs.mirrors.prune", "fs.mirrors.restore", "fs.mirrors.restore_all",
    "fs.mirrors.restore_lost", "fs.mirrors.run", "fs.mirrors.set_target", "fs.mirrors.set_up", "fs.mirrors.test_target",
    "fs.mirrors.times", "fs.mirrors.try_restore",
}  # fmt: skip
"""The calls that need a second machine, another service or a backup.  They are made, and must be refused alike."""


class EveryCallTests(RealClusterCase):
    def test_every_call(self):
        """A call gives the same in each module that offers it.  A new call of the page needs a line in every_call."""
        self.up(1, 1)
        command = [sys.executable, "-m", every_call.__name__, self.meta_addresses()]
        keys = {"AWS_ACCESS_KEY_ID": "unused", "AWS_SECRET_ACCESS_KEY": "unused", "AWS_EC2_METADATA_DISABLED": "true"}
        done = self.execute(command, **keys)
        self.assertEqual(done.returncode, 0, done.stderr.decode())

        outcomes = json.loads(done.stdout)
        expected = outcomes["blocking"] | outcomes["api"]
        self.assertEqual(every_call.ENTRIES.keys() - expected.keys(), set())
        for module, found in outcomes.items():
            self.assertEqual(found, {call: expected[call] for call in expected if every_call.is_offered(call, module)})
        self.assertEqual({call for call, outcome in expected.items() if outcome.startswith("refused")}, REFUSED)
