"""A mirror that `dfs serve` runs."""

import os
import signal
from pathlib import Path

from dfs.test.functional.served import ServeCase


class ServedMirrorTests(ServeCase):
    def test_served(self):
        """It begins once the mirror is added, outlasts a kill and an absent target, and stops with `dfs serve`."""
        target, far = self.serve(2, self.disks("far")), ("--dir", self.dir)
        Path(self.folder, "far.login").write_text(self.dfs("user", "add", "near", "--allow", "copy/:all"))
        self.dfs("mkdir", "copy")
        self.dfs("snapshot", "schedule", "copy", "--every", "1h", "--count", "2", "--after-rounds")
        for words, sentence in (("m", "required: target"), ("m dfs:copy --to far.login --once", "takes no --once")):
            self.assertIn(sentence, self.run_dfs("serve", "--mirror", words, "disk").stderr.decode())
        words = "m dfs:copy --to far.login --interval 0.2"
        served = self.serve(1, self.disks("a"), "--mirror", words, DFS_PATIENCE="3", DFS_REPLICATION="1")
        self.until(lambda: "no mirror named 'm'" in served.errors, "the complaint")

        def arrives(name):
            self.until(lambda: self.run_dfs("cat", f"copy/{name}", *far).stdout == b"text", f"the copy of {name}")

        self.dfs("put", "-", "photos/1", data=b"text")
        self.dfs("mirror", "add", "m", "photos")
        arrives("1")
        os.kill(served.pid_of("mirror m"), signal.SIGKILL)
        self.power_off(target)
        self.dfs("put", "-", "photos/2", data=b"text")
        self.until(lambda: self.status()["mirrors"][0]["problem"], "the problem in the status")
        self.power_on(target)
        arrives("2")
        self.until(lambda: "): current\n" in self.dfs("status"), "a current mirror")
        self.assertEqual(served.stop(), 0)
        self.assertNotIn("Traceback", served.errors)
