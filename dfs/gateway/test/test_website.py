"""A bucket as a website."""

from dfs.gateway.test.simulated import BOX, GatewayCase, outcome
from dfs.protocol.messages import Right

SITE = {"IndexDocument": {"Suffix": "index.html"}, "ErrorDocument": {"Key": "public/404.html"}}


class WebsiteTests(GatewayCase):
    options = {"website_domains": ("web.test",)}

    def setUp(self):
        super().setUp()
        for key in "public/index.html", "public/a b/index.html", "public/404.html", "private/index.html":
            self.s3.put_object(**BOX, Key=key, Body=key.encode(), ContentType="text/html")
        self.cluster.run(self.fs.users.set_public("box/public/", Right.READ))
        self.s3.put_bucket_website(**BOX, WebsiteConfiguration=SITE)

    def visit(self, path, method="GET", headers=(), host="box.web.test:9000"):
        return self.ask(method, path, b"", {"Host": host, **dict(headers)})

    def test_pages(self):
        """A folder shows its index, and its scripts may run.  Through S3 they may not."""
        page = self.visit("/public/?utm_source=x&acl")
        self.assertEqual((page.content, page.getheader("Content-Security-Policy")), (b"public/index.html", None))
        self.assertEqual(self.visit("/public/a%20b?x=1").getheader("Location"), "./a%20b/?x=1")
        self.assertEqual(self.visit("/public/a%20b/", headers={"Range": "bytes=0-5"}).content, b"public")
        self.assertEqual(self.visit("/public/", headers={"If-None-Match": page.getheader("ETag")}).status, 304)
        self.assertEqual(self.ask("GET", "/box/public/index.html").getheader("Content-Security-Policy"), "sandbox")

    def test_only_what_is_public(self):
        """All else is the error document: also for a signed request, and at the addresses of the console."""
        signed = self.signed("GET", "/private/index.html")
        for path in "/", "/private", "/private/index.html", "/public/none", "/_console/", "/health", "/metrics", "/%00":
            page = self.visit(path, headers=signed)
            self.assertEqual((page.status, page.content), (404, b"public/404.html"), path)
        self.assertEqual(self.visit("/public/index.html", "DELETE").status, 405)
        self.assertEqual({self.visit("/_console/", host=each).status for each in ("web.test", "a.web.test.")}, {404})

    def test_setting(self):
        """It is read back and deleted.  Redirects are refused."""
        self.assertLessEqual(SITE.items(), self.s3.get_bucket_website(**BOX).items())
        redirect = {"RedirectAllRequestsTo": {"HostName": "other.test"}}
        self.assertEqual(outcome(self.s3.put_bucket_website, WebsiteConfiguration=redirect), "NotImplemented")
        self.s3.delete_bucket_website(**BOX)
        self.assertEqual(outcome(self.s3.get_bucket_website), "NoSuchWebsiteConfiguration")
        self.assertEqual(self.visit("/public/").content, b"There is no such website.\n")
