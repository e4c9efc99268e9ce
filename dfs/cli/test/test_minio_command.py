"""MinIO's command lines, as people write them in compose files."""

import shlex
import socket

from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.errors import UsageError
from dfs.cli.minio_command import Translation, translate
from dfs.cli.parse import parse


class TranslationTests(SynchronousTestCase):
    def test_usual_lines(self):
        """Flags may stand anywhere, and ranges keep their zeros."""
        for line, expected in {
            "/data --console-address :9001": Translation(["--console=9001"], ["/data"], []),
            "--address=0.0.0.0:9100 --quiet /data/": Translation(["--gateway=9100"], ["/data"], ["--quiet"]),
            "--console-address='\":9001\"' /d{1...2}": Translation(["--console=9001"], ["/d1", "/d2"], []),
            "--address localhost:9 /{09...10}{1...1}": Translation(["--gateway=127.0.0.1:9"], ["/091", "/101"], []),
        }.items():
            self.assertEqual(translate(shlex.split(line)), expected)

    def test_odd_words(self):
        """A host name is looked up, a console needs no port, and MinIO runs in the root folder."""
        self.patch(socket, "gethostbyname", {"minio": "172.18.0.2"}.__getitem__)
        found = translate(["--address=minio:9000", "--console-address=:0", "./data"])
        self.assertEqual(found, Translation(["--gateway=172.18.0.2:9000"], ["/data"], ["--console-address"]))

    def test_flags_of_dfs(self):
        """The flags of `dfs serve` are passed on, such as the one that the refusal of Unraid's share advises."""
        found = translate(["--any-folder", "/data", "--metadata", "/ssd", "--trusted-proxy=10.0.0.1"])
        self.assertEqual(
            found, Translation(["--any-folder", "--metadata=/ssd", "--trusted-proxy=10.0.0.1"], ["/data"], [])
        )
        options = parse(["serve", *found.flags, *found.folders])
        self.assertEqual((options.any_folder, options.metadata, options.names), (True, "/ssd", ["/data"]))

    def test_variable(self):
        """MINIO_VOLUMES counts where the command names no folder."""
        self.assertEqual([translate(words, "/a /b").folders for words in ([], ["/c"])], [["/a", "/b"], ["/c"]])

    def test_refusals(self):
        """What dfs cannot obey is refused, with what to do instead."""
        for line, hint in {
            "http://minio{1...4}/data": "--peers",
            "--certs-dir /certs /data": "--cert",
            "--ftp=address=:8021 /data": "leave it out",
            "--config minio.yaml /data": "leave it out",
            "/data --metadata": "dfs serve --help",
            "/d{4...1}": "{1...4}",
            "/d{1...99999999999}": "fewer",
        }.items():
            self.assertIn(hint, self.assertRaises(UsageError, translate, line.split()).hint)
