"""The bytes that a mirror of all buckets leaves at its target.  Every later release must read them."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.client.backup.source.exact_settings import stored_in
from dfs.client.errors import BadRequest, PermissionDenied
from dfs.client.sync.bucket_settings import Stored
from dfs.protocol import messages as m
from dfs.protocol.security.backup_keys import BackupKey, SavedAccount, SavedUsers

KEY = BackupKey.parse("backup1:aaaqeayeaudaocajbifqydiob4ibceqtcqkrmfyydenbwha5dypwgdon")
USERS = SavedUsers(
    (SavedAccount(m.User("a"), m.UserTerms(), (m.SavedKey(m.KeyInfo(1, 2, 3, "k"), bytes(32), b"secret", None),)),),
    (m.Group("g", ("a",)),), (m.NamedPolicy("p"),), (), (m.NotifyTarget("u"),),
)  # fmt: skip
SEALED = bytes.fromhex(
    "01a3471823e484e54b2fe57da347cd62431528daac5fbb290730fff684afc4cfc2ed90995f58cb3b74700841984e6f545f51"
    "2bf83e4fd42098fc612ddf6b94a23a11db57e5a3f1e013f0c53f816a2319f2e76ac6048b27a1d32d7eb0d59c1253ff297a3b"
    "eeb0a1d5405128a94970fb28439a0337391f99baa51ef79c778e3299ea574c79d30e52bca563a0422c45acb86a22b62e2e5b"
    "9d04a9b2b3f76e58671516cd3070021d4df8920f364c6e07ed25a36cee77"
)
SETTINGS = (
    "0100000000000000000000000000000000000001000000000000000000000000497c5ecc0000010000000000000001000100"
    "02612f00000000000000020000000000000000000001000100017400010001650000000000000000"
)


class FormatTests(SynchronousTestCase):
    def test_users(self):
        """They are opened.  Cut anywhere, or with any byte changed, they give a clean error."""
        self.assertEqual(KEY.open(SEALED), USERS)
        for at in range(len(SEALED)):
            changed = SEALED[:at] + bytes([SEALED[at] ^ 1]) + SEALED[at + 1 :]
            self.assertRaises((BadRequest, PermissionDenied), KEY.open, changed)
            self.assertRaises((BadRequest, PermissionDenied), KEY.open, SEALED[:at])

    def test_settings(self):
        """They are read, and cut ones give a clean error."""
        saved = Stored(m.FolderSettings(locking=m.Locking()), 1, (m.ExpiryRule("a/", 2),), (m.EventRule("t", ("e",)),))
        self.assertEqual(stored_in({"stored": SETTINGS}), saved)
        self.assertRaises(BadRequest, stored_in, {"stored": SETTINGS[:20]})
