"""The CORS rules and tags of a bucket, through Python, the console and S3."""

from dfs.client import OPEN_CORS, CorsRule
from dfs.client.errors import BadRequest, FileNotFound
from dfs.client.s3_formats.cors import allowing
from dfs.gateway.test.simulated import BOX, GatewayCase
from dfs.protocol.messages import Right, Rule


class CorsTests(GatewayCase):
    def preflight(self, origin):
        self.cluster.world.clock.advance(1.5)  # the gateway remembers a bucket for a second
        asked = {"Origin": origin, "Access-Control-Request-Method": "PUT", "Access-Control-Request-Headers": "x-own"}
        answer = self.ask("OPTIONS", "/box/k", b"", asked)
        return [answer.getheader(f"Access-Control-Allow-{name}") for name in ("Origin", "Credentials", "Headers")]

    def test_open(self):
        """The open rules answer as MinIO does, also after an S3 program has put them again.  Tags stay beside them."""
        run, folders = self.cluster.run, self.fs.folders
        run(folders.set_tags("box", {"team": "web"}))
        run(folders.set_cors("box", OPEN_CORS))
        self.s3.put_bucket_cors(**BOX, CORSConfiguration={"CORSRules": self.s3.get_bucket_cors(**BOX)["CORSRules"]})
        self.assertEqual((run(folders.cors("box")), run(folders.tags("box"))), (OPEN_CORS, {"team": "web"}))
        self.assertEqual(self.preflight("http://a.test:81"), ["http://a.test:81", "true", "x-own"])
        self.assertEqual(self.preflight("null")[0], "*")
        run(folders.set_cors("box", ()))
        self.assertEqual(self.preflight("http://a.test:81"), [None] * 3)
        self.assertEqual(self.s3.get_bucket_tagging(**BOX)["TagSet"], [{"Key": "team", "Value": "web"}])

    def test_console(self):
        """It asks before it replaces a program's narrower rules, and takes origins as people paste them."""
        self.cluster.run(self.fs.folders.set_cors("box", [CorsRule(("https://a.test",), ("GET",))]))
        call = self.console(self.user("writer", Rule("box/", Right.WRITE)))
        change = {"folder": "box/", "origins": "https://A.test:443/, http://*.b.test"}
        self.assertIn(b"ask", call("POST cors", change).content)
        self.assertIsNone(self.preflight("https://a.test")[0])
        call("POST cors", change | {"confirmed": True})
        origins = ["https://a.test", "http://x.b.test", "http://a.test"]
        self.assertEqual([self.preflight(each)[0] for each in origins], [*origins[:2], None])

    def test_refusals(self):
        """What is no origin or no bucket is refused."""
        for text in ("a.test", "https://a.test/page", "https://*.*.test", ""):
            self.assertRaises(BadRequest, allowing, [text])
        for name in ("none", "box/below", ""):
            self.assertRaises(FileNotFound, self.cluster.run, self.fs.folders.set_cors(name, OPEN_CORS))

    def test_options_without_an_origin(self):
        """At the root it is a load balancer's check, and no preflight."""
        self.assertEqual([self.ask("OPTIONS", path).status for path in ("/", "/box/k")], [200, 400])
