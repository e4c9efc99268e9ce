"""Recent records are never stale, and take bounded memory."""

from random import Random

from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.tables import recent
from dfs.metaserver.tables.recent import ENTRY_OVERHEAD, NotRecent, Recent


class RecentTests(SynchronousTestCase):
    def test_model(self):
        """After any changes, also a batch beyond the bound, few keys are known and each has its latest value."""
        self.patch(recent, "GENERATION_BYTES", 5 * ENTRY_OVERHEAD)
        draw, cache, model, counts = Random(1), Recent(), {}, set()
        for step in range(300):
            keys = [bytes([draw.randrange(30)]) for _ in range(draw.choice([1, 1, 1, 3, 25]))]
            changes = {key: draw.choice([None, b"", b"%d" % step]) for key in keys}
            model |= changes
            cache.note(changes)
            known = 0
            for key, value in model.items():
                try:
                    self.assertEqual(cache.get(key), value)
                    known += 1
                except NotRecent:
                    self.assertFalse(len(changes) <= 3 and key in changes)
            counts.add(known)
        self.assertIn(max(counts), range(5, 16))
