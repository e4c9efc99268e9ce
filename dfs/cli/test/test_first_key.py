"""The first S3 key, as the environment gives it."""

from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.first_key import from_environment


class SecretFileTests(SynchronousTestCase):
    def test_saved_by_an_editor(self):
        """A byte-order mark or UTF-16 does not change the secret."""
        path = Path(self.mktemp())
        for encoding in ("utf-8", "utf-8-sig", "utf-16"):
            path.write_bytes("first secret\r\n".encode(encoding))
            first = from_environment({"DFS_ACCESS_KEY": "first-key", "DFS_SECRET_KEY_FILE": str(path)})
            self.assertEqual(first.keys, ("first-key", "first secret"))
