"""The pages Growth and Notifications, in Chromium."""

import json
import re
import shlex
import threading
import time
from http.server import BaseHTTPRequestHandler, HTTPServer

from playwright.sync_api import expect

from dfs.gateway.console.test.chromium import BrowserCase

ODD = "<u>d&amp; 'x'"
RECORD = """
import json, sys
from twisted.internet.task import react
from dfs.client.api import connect
from dfs.protocol.messages import SpaceSample

async def main(reactor):
    async with connect(None, reactor) as fs:
        await fs.upload(b"", "films/two")  # the leader stores samples only right after another change
        for hour, used in json.loads(sys.argv[1]):
            await fs.monitor.record_space(SpaceSample(hour, used))
react(main)
"""
POST = """async ([call, body]) => {
    const headers = { "X-Dfs-Token": (await (await fetch("api/session")).json()).token };
    return (await fetch(`api/${call}`, { method: "POST", headers, body: JSON.stringify(body) })).status;
}"""


class Webhook(BaseHTTPRequestHandler):
    def do_POST(self):
        self.server.notices.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
        self.send_response(200 if self.path.startswith("/good") else 404)
        self.end_headers()

    def log_message(self, *_):
        pass


class GrowthTests(BrowserCase):
    def shown_command(self, title):
        """The words after `dfs serve` in the one command of a section that begins so."""
        commands = self.page.get_by_role("region", name=title).locator(".command code")
        words = shlex.split(commands.filter(has_text=re.compile("^dfs serve ")).inner_text())
        self.assertEqual(words[:2], ["dfs", "serve"])
        return words[2:]

    def start_as_shown(self, host, words):
        return self.serving(self.start(["--address", self.address(host), "--name", f"m{host}", *words]))

    def test_growth(self):
        """The forecast waits for a day of samples, which outlast a restart. The commands shown do what they say."""
        _, second, other = self.drives("first", ODD, "other")
        served = self.open_served("first")
        self.press("Growth", "link")
        self.sees(".verdict", "once the used space has been measured for 24 hours")
        self.look("growth-empty")
        self.graphs()

        self.answer("Where the new disk is mounted", "disk2", "Show the command")
        self.sees("main", "Give the whole path")
        self.answer("Where the new disk is mounted", second, "Show the command")
        words = self.shown_command("Add a disk")
        self.sees("main", "sudo dfs disk add ")
        self.answer("Where its first disk is mounted", other, "Make an invitation")
        invited = self.shown_command("Add a machine")
        self.sees("main", "Other machines cannot reach this cluster")
        self.look("growth")
        self.page.goto("about:blank")
        served.stop()
        self.start_as_shown(1, words)
        self.start_as_shown(2, invited)
        self.assertEqual(self.disk_names(), ["m1-1", "m1-2", "m2-1"])

        self.page.goto(f"{self.url}/_console/#/growth")
        self.sign_in_as("anna", "films/:all")
        self.sees("h1", "Files / films")
        self.assertEqual(self.page.evaluate(POST, ["add-machine", {"folder": "/a"}]), 403)

    def applied(self):
        return self.document("status")["meta"][0]["applied"]

    def graphs(self):
        """48 MiB in two days, and about 830 MiB left."""
        s3 = self.s3(self.url)
        s3.create_bucket(Bucket="films")
        s3.put_object(Bucket="films", Key="one", Body=bytes(48 << 20))
        s3.get_object(Bucket="films", Key="one", Range="bytes=0-10485759")["Body"].read()
        self.sees("figure", "48.0\xa0MiB in, 10.0\xa0MiB out")
        now, before = int(time.time() // 3600), self.applied()
        self.python(RECORD, json.dumps([(now - 48 + hours, hours << 20) for hours in range(48)]))
        self.until(lambda: self.applied() > before + 48, "the samples in the log")
        self.page.reload()
        self.sees("h1", re.compile(r"At this rate the disks will be full in about 5\sweeks\."))
        self.sees(".verdict", "grew by 24.0 MiB a day")
        expect(self.page.get_by_role("img")).to_have_count(2)

    def test_notifications(self):
        """An admin adds, tests and removes webhooks, and sees which one fails. Others are refused."""
        hook = HTTPServer(("127.0.0.1", 0), Webhook)
        hook.notices = []
        threading.Thread(target=hook.serve_forever).start()
        self.addCleanup(hook.server_close)
        self.addCleanup(hook.shutdown)
        good, bad = (f"http://127.0.0.1:{hook.server_port}/{path}" for path in ("good?<u>a&amp;", "bad"))
        self.open_served("disk")
        self.press("Set up notifications.", "link")
        self.sees("h1", "Nobody is told of problems.")
        self.answer("URL of the webhook", "<u>ntfy.sh", "Add")
        self.sees("main", "'<u>ntfy.sh' is not the URL of a webhook")
        self.look("notifications-none")
        shown = f"http://127.0.0.1:{hook.server_port}/***"
        for place, url in enumerate((good, bad)):
            self.answer("URL of the webhook", url, "Add")
            self.sees(f".targets li >> nth={place}", shown)
        self.press("Send a test")
        self.sees(".targets li >> nth=0", "The test was delivered.")
        self.sees(".targets li >> nth=1", "404")
        self.assertEqual([notice["event"] for notice in hook.notices], ["test", "test"])
        self.sees("h1", "1 of 2 targets could not be notified.")
        self.look("notifications")
        self.press("Remove")
        self.press("Remove")
        self.sees("h1", "Problems are reported to 1 target.")
        self.assertEqual([each["target"] for each in self.document("notify", "list")["targets"]], [good])
        self.answer("URL of the heartbeat", bad, "Start the heartbeat")
        self.sees(".targets li >> nth=1", "A heartbeat")
        self.assertEqual(self.document("notify", "list")["targets"][1]["kind"], "heartbeat")
        self.look("notifications-heartbeat")
        self.page.locator(".targets li >> nth=1").get_by_role("button").click()
        self.page.get_by_role("dialog").get_by_role("button", name="Remove").click()
        self.sees("h1", "Problems are reported to 1 target.")

        self.page.get_by_label("Name of the target").fill("app")
        self.answer("URL of the target", good, "Add the target")
        self.sees(".targets li >> nth=1", "A target of events")
        self.look("notifications-events")
        self.dfs("mkdir", "photos")
        self.page.goto(f"{self.url}/_console/#/settings/photos/")
        self.press("Send events")
        self.page.get_by_label("Name of the target").fill("app")
        self.look("event-rule")
        self.answer("Only names that end with", ".jpg", "Add")
        self.sees("section[aria-label=Events]", "app gets put, delete of *.jpg.")
        self.dfs("put", "-", "photos/a.jpg", data=b"picture")
        self.until(lambda: hook.notices[-1].get("Key") == "photos/a.jpg", "the event")
        self.page.get_by_label("Events", exact=True).get_by_role("button", name="Remove").click()
        self.page.get_by_role("dialog").get_by_role("button", name="Remove").click()
        self.sees("section[aria-label=Events]", "No webhook is told of changes.")

        self.press("Access", "link")
        self.sees("main", "New user")
        self.look("access-admin")
        self.press("Notifications", "link")
        self.sign_in_as("anna", "films/:all")
        self.sees("h1", "Files / films")
        expect(self.page.locator("body")).not_to_contain_text(shown)
        expect(self.page.locator("nav")).not_to_contain_text("Notifications")
