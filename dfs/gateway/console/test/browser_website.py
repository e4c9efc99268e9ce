"""A bucket as a website, in the Chromium in which an admin is signed in to the console."""

from playwright.sync_api import expect

from dfs.gateway.console.test.chromium import WEBSITES, BrowserCase

PAGE = b"<!doctype html><h1>No script</h1><script>document.querySelector('h1').append(' ran')</script>"
TRIES = """async (console) => {
    const status = (url, options) =>
        fetch(url, { credentials: "include", ...options }).then((r) => r.status, () => "none");
    const folder = { method: "POST", mode: "no-cors", body: JSON.stringify({ parent: "", name: "planted" }) };
    await status(`${console}/_console/api/folder`, folder);
    return [await status(`${console}/_console/api/session`), await status("/_console/api/session")];
}"""


class WebsiteTests(BrowserCase):
    def test_site(self):
        """Its script runs, and gets nothing of the console's session.  Through S3 the same script does not run."""
        self.open_served("disk", DFS_WEBSITE_DOMAIN=WEBSITES)
        s3, site = self.s3(self.url), f"http://docs.{WEBSITES}:9000"
        s3.create_bucket(Bucket="docs")
        s3.put_object(Bucket="docs", Key="index.html", Body=PAGE, ContentType="text/html")
        s3.put_bucket_website(Bucket="docs", WebsiteConfiguration={"IndexDocument": {"Suffix": "index.html"}})
        self.dfs("public", "docs", "--allow", "read")
        self.assertEqual(self.page.evaluate("fetch('/_console/api/session').then((r) => r.status)"), 200)
        self.sites.append(site)
        self.page.goto(site)
        expect(self.page.locator("h1")).to_have_text("No script ran")
        self.assertEqual(self.page.context.cookies(site), [])
        self.assertEqual(self.page.evaluate(TRIES, self.url), ["none", 404])
        self.assertEqual([each["Name"] for each in s3.list_buckets()["Buckets"]], ["docs"])
        self.page.goto(f"{self.url}/docs/index.html")
        expect(self.page.locator("h1")).to_have_text("No script")
        self.page.goto(f"{self.url}/_console/")
        self.sees("#user", "admin")
