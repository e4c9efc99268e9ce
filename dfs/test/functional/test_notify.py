"""A real cluster tells of trouble: by webhook, by exit code and by /health."""

import json
import os
import signal
import subprocess
import sys
from contextlib import closing
from http.client import HTTPConnection

from dfs.gateway.notify.test.receiver import Receiver
from dfs.test.functional.cluster import TIMEOUT, RealClusterCase
from dfs.test.functional.served import ServeCase
from dfs.test.pieces import ROOT


class NotifyTests(RealClusterCase):
    def probe(self, path):
        with closing(HTTPConnection(self.gateway, timeout=TIMEOUT)) as connection:
            connection.request("GET", path)
            response = connection.getresponse()
            return response.status, response.read().decode().strip()

    def complaint(self, *words):
        done = self.run_dfs(*words, "--dir", self.dir)
        self.assertEqual((done.returncode, done.stderr), (1, b""))
        return done.stdout.decode()

    def told(self, event, words):
        self.until(lambda: any(words in each for each in self.receiver.messages(event)), f"{event}: {words}", 90)

    def signal_gateway(self, number):
        os.kill(self.document("cluster", "status")["gateway"]["pid"], number)

    def test_notices(self):
        """A dead server is told when it begins and ends, and so is the loss of all metadata servers."""
        self.environment["DFS_DEAD_AFTER"] = "3"
        self.dfs("cluster", "up", "-m", "1", "-s", "3")
        self.receiver = Receiver(self)
        self.dfs("notify", "add", "ntfy.sh/topic", code=2)
        self.dfs("notify", "add", f"http://{self.receiver.address}/topic")
        self.dfs("notify", "add", "--command", "exit 4")
        login = self.document("user", "add", "bo", "--admin")["login"]
        self.dfs("notify", "add", "--command", "true", code=7, DFS_LOGIN=login)
        self.assertIn("FAILED: it exited with 4", self.complaint("notify", "test"))
        self.assertEqual(len(self.receiver.messages("test")), 1)
        self.dfs("notify", "remove", "2")

        self.gateway = self.document("status")["gateways"][0]["url"].removeprefix("http://")
        self.assertEqual((self.dfs("status", "--check"), self.probe("/health")), ("", (200, "ok")))
        self.kill("chunk-2")
        self.told("began", "chunk-2")
        self.assertIn("chunk-2", self.complaint("status", "--check"))
        self.assertEqual(self.probe("/health"), (200, "degraded"))
        self.dfs("cluster", "restart", "chunk-2")
        self.told("ended", "chunk-2")
        self.assertEqual(len(self.receiver.calls), 3)

        self.kill("meta-1")
        self.told("began", "The cluster does not answer. No file can be read or stored.")
        self.assertEqual((self.probe("/health"), self.probe("/minio/health/live")), ((503, "unavailable"), (200, "ok")))

    def test_smartd(self):
        """The manual's script passes a warning on.  smartd gives it variables and no arguments, and wants no output."""
        self.dfs("cluster", "up", "-m", "1", "-s", "1")
        self.dfs("notify", "send", "to nobody", code=3)
        self.receiver = Receiver(self)
        self.dfs("notify", "add", f"http://{self.receiver.address}/topic")

        manual = (ROOT / "doc/monitoring.md").read_text("utf-8")
        script = manual[manual.index("#!/bin/sh") :].partition("```")[0]
        warning = "Device: /dev/sdb [SAT], 8 Currently unreadable (pending) sectors"
        environment = self.environment | {
            "PATH": f"{os.path.dirname(sys.executable)}:{os.defpath}",
            "DFS_META": self.meta_addresses(),
            "SMARTD_MESSAGE": warning,
            "SMARTD_DEVICEINFO": "WDC WD40EFRX, S/N:WD-1",
        }
        done = subprocess.run(["sh", "-c", script], env=environment, capture_output=True, timeout=120, check=False)
        self.assertEqual((done.returncode, done.stdout, done.stderr), (0, b"", b""))
        (message,) = self.receiver.messages("message")
        self.assertIn(f"{warning} (WDC WD40EFRX, S/N:WD-1)", message)

    def test_gateways(self):
        """A gateway that is killed is an alarm; one that is stopped is not."""
        self.dfs("cluster", "up", "-m", "1", "-s", "1")
        states = lambda: [each["state"] for each in self.document("status")["gateways"]]  # noqa: E731
        self.until(lambda: states() == ["alive"], "the gateway reports")
        self.signal_gateway(signal.SIGKILL)
        self.until(lambda: states() == ["silent"], "the gateway is missed")
        self.assertIn("gateway", self.complaint("status", "--check"))
        self.dfs("cluster", "up")
        self.until(lambda: states() == ["alive"], "the gateway is back")
        self.signal_gateway(signal.SIGTERM)
        self.until(lambda: states() == [], "the gateway has left")
        self.dfs("status", "--check")


class ServedNotifyTests(ServeCase):
    def test_outage(self):
        """The machine that sends is lost with most members.  The other one tells of that, and again after a restart."""
        receiver = Receiver(self)
        first, lone = self.serve(2, self.disks("a1", "a2")), self.disks("b1")
        self.dfs("notify", "add", f"http://{receiver.address}/")
        self.dfs("notify", "add", "--heartbeat", f"http://{receiver.address}/alive")
        self.until(lambda: "/alive" in receiver.heartbeats, "a heartbeat")
        second = self.serve(3, lone, "--join", self.dfs("invite").strip())
        self.until(lambda: self.seats() == ["m2-1", "m2-2", "m3-1"], "three members")
        listed = self.document("notify", "list")
        self.assertEqual([each["kind"] for each in listed["targets"]], ["webhook", "heartbeat"])
        self.assertEqual(listed["sender"], f"{self.address(2)}:9443")

        self.power_off(first)
        self.until(lambda: receiver.calls, "the notice", 90)
        self.power_off(second)
        self.start(["--address", self.address(3), "--any-folder", *lone])
        self.until(lambda: len(receiver.calls) > 1, "the notice after the restart", 90)
        told = [(body["event"], body["kind"], body["gateway"]) for _, _, body in receiver.calls]
        self.assertEqual(told, [("began", "no-leader", f"{self.address(3)}:9443")] * 2)

    def test_cause_in_console_and_webhook(self):
        """Two of three disks go away.  The log, status, the console and the webhook name the same cause."""
        receiver = Receiver(self)
        disks = self.disks("one", "two", "three")
        served = self.serve(1, disks)
        self.dfs("notify", "add", f"http://{receiver.address}/")
        self.dfs("notify", "test")
        key, secret = self.admin_keys()
        session, cookie = self.console("login", {"X-Dfs-Token": "none"}, {"key": key, "secret": secret})
        signed_in = {"X-Dfs-Token": session["token"], "Cookie": cookie.partition(";")[0]}
        self.until(lambda: len(self.seats()) == 3, "three members")

        self.unplug(*disks[:2])
        advice = f"dfs serve --recover {' '.join(disks)}"
        self.until(lambda: advice in served.errors, "the cause in the log", 90)
        verdict = self.until(lambda: self.verdict_with(advice, signed_in), "the cause in the console")
        summary = verdict["headline"]
        self.assertIn(summary, served.errors)
        self.assertIn(summary, self.run_dfs("status", "--dir", self.dir).stdout.decode())
        self.until(lambda: any(summary in each for each in receiver.messages("began")), "the cause in a notice", 90)
        self.assertIn(f"{disks[0]} on m1 and {disks[1]} on m1", receiver.messages("began")[-1])

    def verdict_with(self, command, headers):
        """The console's verdict if it advises this command, else None."""
        verdict = self.console("health", headers)[0]["verdict"]
        return verdict if command in [step["command"] for step in verdict["advice"]] else None

    def console(self, route, headers, given=None):
        """The answer of the first machine's console, and the cookie that it sets."""
        method = "POST" if given else "GET"
        with closing(HTTPConnection(self.address(1), 9000, timeout=TIMEOUT)) as connection:
            connection.request(method, f"/_console/api/{route}", given and json.dumps(given), headers)
            answer = connection.getresponse()
            return json.loads(answer.read()), answer.getheader("Set-Cookie")
