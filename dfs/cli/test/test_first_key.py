"""The first S3 key, as the environment gives it."""

from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from dfs.cli import minio_environment as minio
from dfs.cli.errors import UsageError
from dfs.cli.first_key import from_environment


class SecretFileTests(SynchronousTestCase):
    def test_saved_by_an_editor(self):
        """A byte-order mark or UTF-16 does not change the secret."""
        path = Path(self.mktemp())
        for encoding in ("utf-8", "utf-8-sig", "utf-16"):
            path.write_bytes("first secret\r\n".encode(encoding))
            first = from_environment({"DFS_ACCESS_KEY": "first-key", "DFS_SECRET_KEY_FILE": str(path)})
            self.assertEqual(first.keys, ("first-key", "first secret"))


class MinioTests(SynchronousTestCase):
    ROOT = {minio.USER: "root", minio.PASSWORD: "root secret"}

    def test_ours_win(self):
        """MinIO's are then named as not used, and are not checked."""
        given = {"DFS_ACCESS_KEY": "ours", "DFS_SECRET_KEY": "our secret", "DFS_BUCKETS": "box", minio.BUCKETS: "?"}
        first = from_environment(given | self.ROOT, True)
        self.assertEqual((first.keys, first.new_buckets), (("ours", "our secret"), {}))
        (note,) = minio.notes(given | self.ROOT, first.variables)
        self.assertTrue(note.endswith(f"not used: {minio.BUCKETS}, {minio.PASSWORD}, {minio.USER}"))
        self.assertFalse(from_environment(self.ROOT))

    def test_files(self):
        """A Docker secret wins over the plain variable, and a missing one yields to it."""
        (folder := Path(self.mktemp())).mkdir()
        self.patch(minio, "SECRETS", str(folder))
        (folder / "secret_key").write_text("from a file\r\n", "utf-16")
        files = {f"{minio.USER}_FILE": "access_key", f"{minio.PASSWORD}_FILE": "secret_key"}
        self.assertEqual(from_environment(self.ROOT | files, True).keys, ("root", "from a file"))
        self.assertIn("USER_FILE", str(self.assertRaises(UsageError, from_environment, files, True)))

    def test_refusals(self):
        """Each names its variable."""
        for name, value in (
            (minio.PASSWORD, "short"),
            (minio.USER, ""),
            (minio.BUCKETS, "box:read"),
            ("DFS_ACCESS_KEY", "half"),
        ):
            self.assertIn(name, str(self.assertRaises(UsageError, from_environment, self.ROOT | {name: value}, True)))

    def test_narrower_cors(self):
        """Buckets are not opened to every site if MinIO's were not."""
        self.assertEqual(from_environment({minio.BUCKETS: "box", minio.ORIGINS: "https://a.test"}, True).cors, ())
