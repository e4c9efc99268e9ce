"""Which targets a mirror can store."""

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.client.backup.stored_targets import Target, stored_form
from dfs.client.errors import BadRequest

BUCKET = Target("s3://backup", "https://s3.example", "key", "the-secret")


class StoredFormTests(SynchronousTestCase):
    def test_secret_is_apart(self):
        """The secret is neither in what the cluster shows, nor in the text of a Target."""
        shown, secrets = stored_form(BUCKET)
        self.assertEqual(secrets.secret_key, b"the-secret")
        self.assertNotIn("the-secret", repr(shown) + repr(BUCKET))

    def test_refused(self):
        """Each of these gets a sentence that says why, and that does not repeat a secret."""
        for target, why in (
            (Target("dfs:backup"), "neither"),
            (Target("mnt/usb"), "absolute path"),
            (Target("/mnt/usb", access_key="key"), "takes no URL"),
            (evolve(BUCKET, access_key=""), "needs an access key"),
            (evolve(BUCKET, keep=60.0), "at least a day"),
            (evolve(BUCKET, machine="nas"), "only a folder"),
            (evolve(BUCKET, endpoint_url="s3.example"), "not the URL"),
            (evolve(BUCKET, endpoint_url="https://me:the-secret@s3.example"), "password"),
            (evolve(BUCKET, secret_key="the-secret\nand more"), "more than one line"),
            (evolve(BUCKET, limit=5), "10 kB"),
        ):
            message = self.assertRaises(BadRequest, stored_form, target).message
            self.assertIn(why, message)
            self.assertNotIn("the-secret", message)
