"""What a web application's setup needs from the command and the container, on real processes."""

import subprocess
from urllib.error import HTTPError
from urllib.request import ProxyHandler, build_opener

from dfs.gateway.test.clients import boto_client
from dfs.gateway.test.simulated import outcome
from dfs.test.functional.cluster import TIMEOUT
from dfs.test.functional.served import ServeCase, is_ready

FIRST = {"DFS_ACCESS_KEY": "first-key", "DFS_SECRET_KEY": "first secret", "DFS_BUCKETS": "box:public, backups"}


class WebApplicationTests(ServeCase):
    def start_with(self, **changes):
        self.environment |= FIRST | changes
        process = self.serve(1, self.disks("disk"))
        s3 = boto_client(self.url, (self.environment["DFS_ACCESS_KEY"], self.environment["DFS_SECRET_KEY"]))
        self.until(lambda: is_ready(self.address(1), 9000), "the first 200")
        self.assertEqual(outcome(s3.head_bucket, Bucket=self.environment["DFS_BUCKETS"].split()[-1]), "")
        return process, s3

    def fetch(self, path):
        try:
            with build_opener(ProxyHandler({})).open(self.url + path) as response:
                return response.read()
        except HTTPError as error:
            with error:
                return error.code

    def test_setup(self):
        """The environment gives a first key and buckets; the commands choose keys and make prefixes public."""
        self.url = f"http://{self.address(1)}:9000"
        self.environment |= FIRST | {"DFS_BUCKETS": "Box", "DFS_REPLICATION": "1"}
        words = [*self.dfs_program, "serve", *self.disks("disk"), "--address", self.address(1)]
        refused = subprocess.run(words, env=self.environment, capture_output=True, text=True, timeout=TIMEOUT)
        self.assertEqual(refused.returncode, 2)
        self.assertIn("DFS_BUCKETS: 'Box'", refused.stderr)
        process, s3 = self.start_with()
        for bucket in ("box", "backups"):
            s3.put_object(Bucket=bucket, Key="a/k", Body=b"text")
        self.assertEqual([self.fetch(path) for path in ("/box/a/k", "/backups/a/k")], [b"text", 403])

        self.dfs("public", "box", "--off")
        self.assertEqual(
            self.document("public", "backups/a", "--allow", "read"), {"prefix": "backups/a/", "rights": ["read"]}
        )
        self.assertEqual([self.fetch(path) for path in ("/box/a/k", "/backups/a/k")], [403, b"text"])
        self.dfs("public", "box", "--allow", "manage", code=2)
        self.dfs("mkdir", "Pictures")
        self.until(lambda: "clients will not see Pictures/" in self.dfs("status"), "the gateway's report")
        self.assertIn("public  backups/a/ (read)", self.dfs("status"))

        self.dfs("user", "add", "app", "--allow", "box/:all", "--access-key", "app", data=b"app secret\n")
        app = boto_client(self.url, ("app", "app secret"))
        self.assertEqual(outcome(app.list_objects), "")
        self.dfs("user", "revoke", "app", "--key", "app")
        self.assertIn(outcome(app.list_objects), ("AccessDenied", "InvalidAccessKeyId"))

        self.assertEqual(process.stop(), 0)
        many = " ".join(f"more-{number}" for number in range(200))
        process, _ = self.start_with(DFS_SECRET_KEY="second secret", DFS_BUCKETS=many)
        self.assertEqual(outcome(s3.list_objects), "SignatureDoesNotMatch")
        self.assertEqual(process.stop(), 0)
