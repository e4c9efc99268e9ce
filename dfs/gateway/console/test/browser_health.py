"""In eight states of a real `dfs serve`, all doors give one answer, that answer is true, and its advice works."""

import json
import os
import re
import shlex
import subprocess
from contextlib import closing
from http.client import HTTPConnection

from playwright.sync_api import expect

from dfs.gateway.console.routes import API
from dfs.gateway.console.test.chromium import BrowserCase
from dfs.gateway.notify.test.receiver import Receiver
from dfs.test.functional.cluster import TIMEOUT


class HealthTests(BrowserCase):
    page = None

    def look_at(self, state, health):
        """The page leads with the headline of `dfs status`, and has its advice."""
        expect(self.page.locator("h1")).to_have_text(health["headline"])
        for problem in health["problems"]:
            self.sees(".advice >> nth=0", problem["advice"][0]["text"].replace("`", ""))
        if state == "nearly full":  # of other programs' files
            box = self.page.locator(".disk .box").first
            self.sees(".disk", "MiB left")
            self.assertGreater(box.locator("i").bounding_box()["height"], 0.85 * box.bounding_box()["height"])
        if state == "no leader":  # before the lines say "can be read"
            self.sees(".picture > :first-child", "As it was on")
        self.look(state.replace(" ", "-"))

    def boot(self, disks, *flags, host=1, **settings):
        """Without --any-folder, which would take an empty mount point for a new disk."""
        words = ["--address", self.address(host), "--name", f"nas{host}", *flags, *disks]
        return self.serving(self.start(words, **settings))

    def store(self, files=1):
        self.original = self.local("original", 1 << 20)
        for number in range(files):
            self.upload(self.original, f"photos/{number}")

    def health(self):
        done = self.run_dfs("status", "--json", "--dir", self.dir)
        return json.loads(done.stdout)["health"] if done.returncode == 0 else {"headline": "", "problems": []}

    def http(self, method, path, body=None, headers=()):
        with closing(HTTPConnection(f"{self.address(1)}:9000", timeout=TIMEOUT)) as connection:
            connection.request(method, path, body and json.dumps(body), dict(headers))
            response = connection.getresponse()
            return response, response.read().decode()

    def sign_in(self):
        ticket = self.document("console")["url"].partition("#login=")[2]
        response, text = self.http("POST", f"{API}login", {"ticket": ticket}, {"X-Dfs-Token": ""})
        cookie = response.getheader("Set-Cookie").partition(";")[0]
        self.session = {"Cookie": cookie, "X-Dfs-Token": json.loads(text)["token"]}
        if self.page is None:
            self.open_console(self.gateway_url)

    def agree(self, state, headline, problems=(), survives=None, probe=None, can_upload=True):
        """Wait for the state, and compare each door with `dfs status --json`.  Returns that.

        :param survives: lost disks and machines, by the files, by their names, and without a pause.
        """

        def is_reached():
            health = self.health()
            found = health.get("survives") or {}
            losses = [tuple(found[key].values()) for key in ("files", "names", "without_pause") if found]
            is_same = [each["kind"] for each in health["problems"]] == list(problems) and losses == (survives or [])
            return health if is_same and health["headline"] == headline else None

        health = self.until(is_reached, f"the state {state!r}")
        summaries = [each["summary"] for each in health["problems"]]
        first, second, third = self.dfs("status").splitlines()[:3]
        self.assertTrue(first.startswith(f"PROBLEM {summaries[0]}" if problems else headline), first)
        self.assertIn(headline, f"{first} {third}")
        self.assertEqual(second, "1 problem needs you." if problems else "Nothing needs you now.")

        check = self.run_dfs("status", "--check", "--dir", self.dir)
        lines = check.stdout.decode().splitlines()
        self.assertEqual(check.returncode, int(bool(problems)))
        self.assertEqual([line[: len(each)] for line, each in zip(lines, summaries, strict=True)], summaries)

        word = probe or ("degraded" if problems else "ok")
        self.until(lambda: self.http("GET", "/health")[1] == f"{word}\n", f"/health says {word}")
        shown = lambda: json.loads(self.http("GET", f"{API}health", headers=self.session)[1])["verdict"]  # noqa: E731
        self.until(lambda: shown()["headline"] == headline, "the console's headline")

        metrics = self.dfs("metrics")
        self.assertEqual(re.findall(r'dfs_problem{kind="(.*?)"', metrics), list(problems))
        self.assertIn(f"dfs_writable {int(can_upload)}\n", metrics)
        counted = re.findall(r"dfs_survived_disks{.*} (\d+)", metrics)
        self.assertEqual(counted, [str(disks) for disks, _ in survives or ()])

        self.assertEqual(health["can_upload"], can_upload)
        if survives:
            self.assert_true_of(state, health)
        self.look_at(state, health)
        return health

    def assert_true_of(self, state, health):
        """`dfs whatif` counts file by file, and an upload and a download are tried."""
        status, survives = self.document("status"), health["survives"]
        disks = [each["name"] for each in status["chunk_servers"] if each["state"] == "alive"]
        hosts = {each["address"].rpartition(":")[0] for each in status["chunk_servers"]}
        for unit, names in (("disks", disks), ("machines", hosts)):
            answers = map(json.loads, self.together(*(("whatif", "--json", "--lose", name) for name in names)))
            outcomes = [(each["files_lost"], each["metadata"]["outcome"]) for each in answers]
            self.assertEqual(not any(lost for lost, _ in outcomes), survives["files"][unit] > 0)
            self.assertEqual(all(left != "lost" for _, left in outcomes), survives["names"][unit] > 0)
        self.assertTrue(health["can_read"])
        self.assert_same("photos/0", self.original)
        tried = self.run_dfs("put", self.original, f"photos/{state}", "--dir", self.dir)
        self.assertEqual(tried.returncode == 0, health["can_upload"], tried.stderr)

    def follow(self, advice):
        """Type the commands as they are printed."""
        self.assertTrue(advice["commands"])
        for line in advice["commands"]:
            program, *words = shlex.split(line)
            done = self.run_dfs(*words)
            self.assertEqual((program, done.returncode), ("dfs", 0), done.stderr)

    def told(self, event, words):
        self.until(lambda: any(words in each for each in self.hook.messages(event)), f"the notice of {words}", 90)

    def test_growing(self):
        """One disk; disks just added; no leader; and the way on from there."""
        disks = self.drives("disk1", "disk2", "disk3")
        self.dir, (one, two, three) = disks[2], disks
        served = self.boot([three])
        self.store(files=8)
        self.sign_in()
        self.agree("one disk", "All files are on one disk.", survives=[(0, 0)] * 3)

        served.stop()
        served = self.boot(disks, DFS_MOVE_RATE="1KiB")
        self.assertNotRegex(served.out, "Every file survives")
        self.sign_in()
        self.agree("disks just added", "Some files would not survive a lost disk.", survives=[(0, 0), (2, 0), (0, 0)])

        served.stop()
        self.boot(disks)
        self.sign_in()
        self.until(lambda: self.health()["headline"].startswith("Every file survives"), "three copies")
        subprocess.run(["umount", "--lazy", one, two], check=True)
        self.until(lambda: "--recover" in str(self.health()["problems"]), "the cause of the outage")
        health = self.agree("no leader", "No file can be read or stored.", ["no-leader"], None, "unavailable", False)
        bring_back, look, recover = health["problems"][0]["advice"]
        self.assertIn("--read-only", look["commands"][0])
        self.assertEqual(bring_back["text"], f"Bring back {one} on nas1 and {two} on nas1.")
        self.follow(recover)
        self.until(lambda: self.health()["headline"] == "New files get only one copy.", "the news of one disk")
        self.assertNotIn("redundancy", str(self.health()["problems"]))
        self.dfs("put", self.original, "photos/new")
        self.assert_same("photos/new", self.original)
        self.assert_same("photos/0", self.original)

    def test_losing(self):
        """Two unequal machines with a code; a dead disk; a missing disk; and the advice to go on without it."""
        *disks, other = self.drives("disk1", "disk2", "disk3", "disk4", "other")
        self.dir = disks[0]
        served = self.boot(disks)
        self.assertIn("New files will survive the loss of any two disks.", served.out)
        self.store()
        second = self.boot([other], "--join", self.dfs("invite").strip(), host=2)
        self.until(lambda: self.seats() == ["nas1-1", "nas1-2", "nas2-1"], "a member on the second machine")
        self.sign_in()
        headline = "Every file survives the loss of any two disks."
        health = self.agree("two machines", headline, survives=[(2, 0), (2, 1), (1, 0)])
        self.assertIn("Some files would not survive the loss of a whole machine.", health["detail"])

        self.hook = Receiver(self)
        self.dfs("notify", "add", f"http://{self.hook.address}/hook")
        subprocess.run(["umount", "--lazy", disks[1]], check=True)
        self.until(lambda: self.seats() == ["nas1-1", "nas1-3", "nas2-1"], "another member")
        losses = [(2, 0), (2, 1), (1, 0)]
        self.agree("dead disk", f"{disks[1]} on nas1 has failed. No file is lost.", ["disk"], losses)
        self.told("began", f"{disks[1]} on nas1")
        self.assertEqual(len(self.hook.calls), 1)

        served.stop()
        second.stop()  # or its member would remember that the disk has failed
        second = self.start(["--address", self.address(2), "--name", "nas2", other])
        self.assertIn(f"{disks[1]} on nas1", self.boot(disks).out)
        self.serving(second)
        self.sign_in()
        health = self.agree("missing disk", f"{disks[1]} on nas1 is missing. No file is lost.", ["disk"], losses)
        self.assertEqual(self.document("whatif", "--lose", disks[1])["nodes"], ["nas1-2"])
        self.assertEqual(self.document("retire", "--dry-run", disks[1])["disks"], ["nas1-2"])
        self.follow(self.until(lambda: self.health()["problems"][0]["advice"][1:], "the advice to retire")[0])
        self.until(lambda: [each["kind"] for each in self.health()["problems"]] == ["unused-folder"], "the folder")
        small_machine, scheme = self.health()["advice"][:2]
        self.assertIn("nas2 has only", small_machine["text"])
        self.follow(scheme)
        self.until(lambda: "or one machine" in self.health()["headline"], "a scheme that survives a machine")

    def test_filling(self):
        """Nearly full; full; a trash that ends early; and room again."""
        disks = self.drives("disk1", "disk2", "disk3")
        self.dir = disks[0]
        self.boot(disks)
        self.store()
        self.upload(self.local("large", 8 << 20), "photos/large")  # the trash yields only if that makes room
        self.sign_in()
        self.hook = Receiver(self)
        self.dfs("notify", "add", f"http://{self.hook.address}/hook")
        losses = [(2, 0), (2, 0), (1, 0)]
        self.agree("three disks", "Every file survives the loss of any two disks.", survives=losses)

        def fill(name, leaving):
            for server in self.document("status")["chunk_servers"]:
                with open(os.path.join(server["label"]["path"], name), "wb") as filler:
                    os.posix_fallocate(filler.fileno(), 0, server["free"] - leaving)

        fill("first", 40 << 20)
        self.agree("nearly full", "The disks are nearly full.", ["full"], losses)
        self.told("began", "nearly full")
        fill("second", -(1 << 20))
        self.agree("full", "The disks are full. Uploads are refused.", ["full"], losses, can_upload=False)
        self.assertNotIn("free space for about", self.dfs("status"))
        self.told("began", "Uploads are refused")
        self.dfs("rm", "photos/large")
        self.told("began", "The trash erases files early")
        for disk in disks:
            os.remove(os.path.join(disk, "first"))
        self.until(lambda: [each["kind"] for each in self.health()["problems"]] == ["trash"], "room")
        self.assertIn("could not keep its files", self.health()["problems"][0]["summary"])
