"""The daemons' logs as JSON."""

import json
import os
import signal
from io import StringIO

from twisted.logger import Logger
from twisted.trial.unittest import SynchronousTestCase

from dfs.runtime.logging import OLD_FILES, choose_log, json_observer, twistd_observer


class LogTests(SynchronousTestCase):
    def test_one_document_a_line(self) -> None:
        """An event becomes one JSON line with its formatted text, and its traceback where something failed."""
        out = StringIO()
        log = Logger(namespace="there", observer=json_observer(out))
        log.info("{who}\nspoke", who="somebody")
        try:
            raise ValueError("of no use")
        except ValueError:
            log.failure("it failed")
        first, second = [json.loads(line) for line in out.getvalue().splitlines()]
        self.assertEqual((first["level"], first["logger"], first["message"]), ("info", "there", "somebody\nspoke"))
        self.assertIn("of no use", second["traceback"])

    def test_observer_is_importable(self) -> None:
        """twistd finds the observer by the name that it is told."""
        options: dict[str, object] = {"nodaemon": True}
        choose_log(options, is_json=True)
        module, _, name = str(options["logger"]).rpartition(".")
        self.assertTrue(callable(getattr(__import__(module, fromlist=[name]), name)()))

    def test_old_files(self) -> None:
        """Of the files that are full a bounded number stays, the newest; a rotation also ends an older crowd."""
        folder = self.mktemp()
        os.makedirs(folder)
        path = os.path.join(folder, "node.log")
        with open(path, "w", encoding="utf-8") as file:
            file.write("x" * 1_000_000)
        for number in range(1, 100):
            with open(f"{path}.{number}", "w", encoding="utf-8") as file:
                file.write(str(number))
        self.patch(signal, "getsignal", lambda number: "somebody else's")
        choose_log({"logfile": path}, is_json=False)
        Logger(namespace="there", observer=twistd_observer()).info("new")
        self.assertEqual(len(os.listdir(folder)), 1 + OLD_FILES)
        with open(path, encoding="utf-8") as file:
            self.assertIn("[there#info] new", file.read())

    def test_new_file_by_signal(self) -> None:
        """SIGUSR1 has the next line begin a new file."""
        folder = self.mktemp()
        os.makedirs(folder)
        choose_log({"logfile": os.path.join(folder, "node.log")}, is_json=True)
        self.addCleanup(signal.signal, signal.SIGUSR1, signal.signal(signal.SIGUSR1, signal.SIG_DFL))
        log = Logger(observer=twistd_observer())
        log.info("one")
        signal.raise_signal(signal.SIGUSR1)
        log.info("two")
        self.assertEqual(sorted(os.listdir(folder)), ["node.log", "node.log.1"])

    def test_left_to_twistd(self) -> None:
        """Text to the terminal, to syslog or to a logger of the user's goes its own way."""
        for options in ({"nodaemon": True}, {"logfile": "-"}, {"syslog": True}, {"logger": "mine"}):
            before = dict(options)
            choose_log(options, is_json=False)
            self.assertEqual(options, before)
