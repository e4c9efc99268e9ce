"""What a web application's setup needs from the command and the container, on real processes."""

from pathlib import Path
from random import Random
from urllib.error import HTTPError
from urllib.request import ProxyHandler, build_opener

from dfs.cli.cluster.config import free_ports
from dfs.gateway.test.clients import boto_client
from dfs.gateway.test.simulated import outcome
from dfs.test.functional.cluster import RealClusterCase
from dfs.test.functional.served import is_ready

FIRST = {"DFS_ACCESS_KEY": "first-key", "DFS_SECRET_KEY": "first secret", "DFS_BUCKETS": "box:public, backups"}


class WebApplicationTests(RealClusterCase):
    def start(self, **changes):
        self.environment |= FIRST | changes
        process = self.begin("cluster", "run", "-m", "1", "-s", "3", "--gateway", self.url.removeprefix("http://"))
        s3 = boto_client(self.url, (self.environment["DFS_ACCESS_KEY"], self.environment["DFS_SECRET_KEY"]))
        self.until(lambda: is_ready("127.0.0.1", int(self.url.rpartition(":")[2])), "the first 200")
        self.assertEqual(outcome(s3.head_bucket, Bucket=self.environment["DFS_BUCKETS"].split()[-1]), "")
        self.assertIn(b"3 chunk servers run", process.stdout.readline())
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
        self.url = f"http://127.0.0.1:{free_ports(1, Random())[0]}"
        self.environment |= FIRST | {"DFS_BUCKETS": "Box"}
        self.assertIn("DFS_BUCKETS: 'Box'", self.dfs("cluster", "run", code=2))
        process, s3 = self.start()
        self.assertNotIn("first secret", Path(self.dir, "cluster.toml").read_text())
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

        process.terminate()
        self.ends(process)
        many = " ".join(f"more-{number}" for number in range(200))
        process, _ = self.start(DFS_SECRET_KEY="second secret", DFS_BUCKETS=many)
        self.assertEqual(outcome(s3.list_objects), "SignatureDoesNotMatch")
        process.terminate()
        self.ends(process)
