"""Single sign-on against a real provider: the console, boto3 with a token file, and `dfs login --sso`."""

import json
import os
import re
import subprocess
import sys
from pathlib import Path

from playwright.sync_api import expect

from dfs.client.oidc.fetch import fetch
from dfs.gateway.console.test.chromium import BrowserCase
from dfs.gateway.test.clients import boto_client, client_environment
from dfs.test.functional.cluster import TIMEOUT, end
from dfs.test.pieces import ROOT

NPM = Path(ROOT, ".build/oidc")
JOB = """
import boto3
session = boto3.Session()
s3 = session.client("s3")
for name in "ab":
    s3.put_object(Bucket="photos", Key=f"job/{name}", Body=b"by a job")
    print(session.get_credentials().access_key)
"""


class SignOnTests(BrowserCase):
    def test_provider(self):
        """Each way in gives the rights of its rule, outlasts the provider, and can be revoked."""
        if not (NPM / "node_modules/oidc-provider").exists():
            self.skipTest("oidc-provider is not installed")
        self.open_served("a")
        provider = self.start_provider()
        self.dfs("mkdir", "photos", "taxes")
        self.dfs("user", "policy", "photos", "--allow", "photos/:all")
        Path(self.folder, "secret").write_text("a secret: 100%\r\n", "utf-8-sig")
        added = self.document(
            "sso", "add", "Home", f"{self.issuer}/", "--client-id", "dfs", "--secret-file", f"{self.folder}/secret",
            "--rule", "groups=family:photos", "--rule", "sub=job:photos",
            "--for", "295s",  # boto3 renews a short-lived key once less than five minutes are left
        )  # fmt: skip
        self.assertEqual([each.partition("/_")[2] for each in added["providers"][0]["redirects"]], ["console/sso/Home"])
        self.press("Sign out")
        self.without_a_rule()
        keys = self.in_the_console()
        self.as_a_job()
        annas = self.by_the_device_flow()
        end(provider)
        self.assertEqual(boto_client(self.url, keys).get_object(Bucket="photos", Key="cat")["Body"].read(), b"purr")
        self.assertEqual(annas("cat", "photos/job/b").stdout, b"by a job")
        self.dfs("sso", "revoke", "Home")
        refused = annas("ls", "photos/")
        self.assertEqual((refused.returncode, b"dfs login --sso" in refused.stderr), (7, True), refused.stderr)

    def start_provider(self):
        self.issuer, log = f"http://{self.address(2)}:8080", Path(self.folder, "provider.log")
        self.sites.append(self.issuer)
        words = ["node", Path(__file__).with_name("provider.mjs"), NPM, self.issuer, f"{self.url}/_console/sso/Home"]
        with log.open("wb") as output:
            process = subprocess.Popen(words, stdout=output, stderr=output)
        self.addCleanup(end, process)
        self.until(lambda: "listening" in log.read_text() or process.poll() is not None, "the provider")
        self.assertIsNone(process.poll(), log.read_text())
        return process

    def at_the_provider(self, name):
        self.page.fill("[name=login]", name)
        self.page.fill("[name=password]", "any")
        self.press("Sign-in")
        self.press("Continue")

    def without_a_rule(self):
        self.press("Sign in with Home")
        self.at_the_provider("eve.neighbours")
        self.sees("main", "no rule gives Home:eve access")
        self.sees("main", "Sign in with Home")
        self.look("sign-on")
        self.page.context.clear_cookies()

    def in_the_console(self):
        self.press("Sign in with Home")
        with self.page.expect_request("**/api/login*") as sent:
            self.at_the_provider("anna.family")
        self.sees("#user", "Home:anna")
        replayed = fetch(sent.value.url, sent.value.post_data_buffer, {"X-Dfs-Token": "x"})
        self.assertEqual((replayed.status, b"refused the sign-in" in replayed.body), (403, True))
        self.press("Files", "link")
        self.sees("main table", "photos")
        expect(self.page.locator("body")).not_to_contain_text(re.compile("taxes|Access"))
        self.page.get_by_role("link", name="photos").click()
        self.sees("h1", "Files / photos")
        self.page.locator("[type=file]").first.set_input_files({"name": "cat", "mimeType": "a/b", "buffer": b"purr"})
        self.sees("main table", "cat")
        self.press("Keys")
        self.press("Temporary keys")
        self.press("Make keys")
        self.sees("dialog code", "AWS_SESSION_TOKEN")
        self.look("temporary-keys")
        keys = re.findall("=(.+)", self.page.inner_text("dialog code"))[:3]
        self.press("I have it")
        self.press("Sign out")
        self.sees("h1", "Sign in")
        self.assertEqual(self.page.evaluate("async () => (await fetch('api/files?folder=')).status"), 401)
        return keys

    def as_a_job(self):
        headers = {"Authorization": "Basic am9iOmpvYg==", "Content-Type": "application/x-www-form-urlencoded"}
        issued = fetch(f"{self.issuer}/token", b"grant_type=client_credentials&resource=urn:dfs", headers)
        (path := Path(self.folder, "token")).write_text(issued.fields["access_token"] + "\n")
        environment = {
            name: text for name, text in client_environment(self.url, ("", ""), self.folder, "").items() if text
        }
        environment |= {"AWS_WEB_IDENTITY_TOKEN_FILE": str(path), "AWS_ROLE_ARN": "arn:aws:iam::0:role/any"}
        used = subprocess.check_output([sys.executable, "-c", JOB], env=environment, timeout=TIMEOUT).split()
        self.assertEqual(len(set(used)), 2)

    def by_the_device_flow(self):
        """Returns the command as Anna runs it, on a machine that knows nothing of the cluster."""
        (home := Path(self.folder, "anna")).mkdir()
        there = {"env": {"PATH": os.environ["PATH"], "HOME": str(home)}, "cwd": home}
        there |= {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        process = subprocess.Popen(self.command("login", "--sso", self.url, "--json"), **there)
        self.addCleanup(end, process)
        _, address, *_, code = process.stderr.readline().decode().split()
        self.page.context.clear_cookies()
        self.page.goto(address)
        self.sees("code", code)
        self.press("Continue")
        self.at_the_provider("anna.family")
        self.assertEqual(json.loads(process.communicate(timeout=TIMEOUT)[0])["user"], "Home:anna")

        def annas(*words, data=b""):
            return subprocess.run(self.command(*words), input=data, timeout=TIMEOUT, **there)

        self.assertEqual([annas("put", "-", f"{top}/x", data=b"x").returncode for top in ("photos", "taxes")], [0, 7])
        self.page.goto(json.loads(annas("console", "--json", "--url", self.url).stdout)["url"])
        self.sees("#user", "Home:anna")
        self.press("Sign out")
        self.sees("h1", "Sign in")
        return annas
