"""`dfs watch` and `fs.watch` on a real cluster."""

import json
import os
import signal
from pathlib import Path
from threading import Timer

from dfs.gateway.notify.test.receiver import Receiver
from dfs.test.functional.cluster import TIMEOUT
from dfs.test.functional.served import ServeCase

FEED = """
import sys
from dfs.client import blocking
with blocking.connect(sys.argv[1]) as fs:
    for folder, feed in zip(sys.argv[2::2], sys.argv[3::2]):
        fs.history.configure(folder, feed=feed == "on")
"""

FOLLOW = """
import asyncio, sys
from dfs.client import aio, blocking

async def later(after):
    async with aio.connect(sys.argv[1]) as fs:
        async for event in fs.watch("p/in", after=after):
            print(event.kind.name, event.name)
            if event.name == "p/in/new":
                return
            if event.name == "p/in/c":
                await fs.upload(b"", "p/in/new", replication=1)

with blocking.connect(sys.argv[1]) as fs:
    half = next(event for event in fs.watch("p/in", after=int(sys.argv[2])) if event.kind.name == "DELETED")
asyncio.run(later(half.position))
"""


class WatchTests(ServeCase):
    def test_watch(self):
        """Each change arrives in order and at least once, across kills and outages, and a gap is never silent."""
        self.machine = self.serve_new(DFS_REPLICATION="1")
        self.meta = self.meta_addresses()
        self.dfs("put", "-", "p/old", data=b"")
        self.assertIn("has no feed", self.dfs("watch", "p", code=1))
        self.python(FEED, self.meta, "p", "on")
        for step in (self.printed, self.posted, self.erased, self.refusals):
            step()

    def printed(self):
        once = ("watch", "p/in", "--once", "--position-file", "at", "--json")
        self.assertEqual(self.dfs(*once), "")
        self.position = json.loads(Path(self.folder, "at").read_text())["position"]
        for name in ("p/in/a", "p/inside"):
            self.dfs("put", "-", name, data=b"text")
        self.dfs("mv", "p/in/a", "p/in/c")
        events = [json.loads(line) for line in self.dfs(*once).splitlines()]
        found = [(each["event"], each["name"], each["size"]) for each in events]
        self.assertEqual(found, [("put", "p/in/a", 4), ("deleted", "p/in/a", 0), ("put", "p/in/c", 4)])
        self.assertEqual(self.dfs(*once), "")
        repeated = self.python(FOLLOW, self.meta, str(self.position))  # from the middle of the rename on
        self.assertEqual(repeated, "DELETED p/in/a\nPUT p/in/c\nPUT p/in/new\n")

    def posted(self):
        receiver = Receiver(self)
        receiver.status = 500
        Path(self.folder, "address").write_text(f"http://me:secret@{receiver.address}/events\n")
        self.dfs("put", "-", "p/in/a b+é", data=b"1")
        self.environment["DFS_PATIENCE"] = "4s"

        def begin():
            with open(os.path.join(self.folder, "address"), "rb") as address:
                return self.begin("watch", "p/in", "--webhook", "-", "--position-file", "at", stdin=address)

        def says(watcher, words):
            (late := Timer(TIMEOUT, watcher.kill)).start()
            said = b""
            while words not in said and (line := watcher.stderr.readline()):
                said += line
            late.cancel()
            self.assertEqual((words in said, b"secret" in said), (True, False), said)

        says(watcher := begin(), b"it answered 500")
        watcher.send_signal(signal.SIGKILL)
        says(watcher := begin(), b"it answered 500")
        receiver.status = 200
        says(watcher, b"takes events again")
        self.power_off(self.machine)
        says(watcher, b"trying again; no change is missed")
        del self.environment["DFS_PATIENCE"]
        self.power_on(self.machine)
        self.dfs("rm", "p/in/c")
        self.until(lambda: len(receiver.calls) >= 3, "three events")
        records = [body["Records"][0] for _, _, body in receiver.calls]
        self.assertEqual(
            [(each["eventName"], each["s3"]["bucket"]["name"], each["s3"]["object"]["key"]) for each in records],
            [
                ("ObjectCreated:Put", "p", "in/new"),
                ("ObjectCreated:Put", "p", "in/a+b%2B%C3%A9"),
                ("ObjectRemoved:Delete", "p", "in/c"),
            ],
        )
        order = [each["s3"]["object"]["sequencer"] for each in records]
        self.assertEqual((order, receiver.calls[0][1]["Authorization"]), (sorted(set(order)), "Basic bWU6c2VjcmV0"))
        watcher.terminate()
        self.ends(watcher, 130)

    def erased(self):
        self.dfs("put", "-", "p/v/stays", data=b"1")
        self.dfs("versioning", "p", "--enable")
        self.dfs("put", "--force", "-", "p/v/stays", data=b"2")
        self.dfs("versions", "p/v/stays", "--erase", "null")
        receiver, once = Receiver(self), ("watch", "p/v", "--once", "--after", str(self.position))
        self.assertEqual([line.split()[1] for line in self.dfs(*once).splitlines()], ["put", "put", "erased"])
        self.dfs(*once, "--webhook", f"http://{receiver.address}/")
        self.assertEqual([body["Records"][0]["eventName"] for _, _, body in receiver.calls], ["ObjectCreated:Put"] * 2)

    def refusals(self):
        self.python(FEED, self.meta, "p", "off", "p", "on")
        Path(self.folder, "mine").write_text("[]")
        for words, code, sentence in (
            (f"p --after {self.position}", 3, "were missed"),
            (f"p --after {1 << 70}", 1, "never had the position"),
            ("p --position-file at", 2, "another folder"),
            ("p --position-file mine", 2, "not written by"),
            ("p --position-file no/folder", 1, "cannot write"),
            ("p --webhook app:8080", 2, "begins with http"),
            ("p --once", 2, "a place to begin"),
            ("/", 2, "name a folder"),
        ):
            self.assertIn(sentence, self.dfs("watch", *words.split(), code=code), words)
