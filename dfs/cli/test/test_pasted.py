"""Secrets that are given with spaces, line ends or a byte-order mark around them."""

import io
import os
import sys
from pathlib import Path

from botocore.exceptions import ClientError
from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.commands.login import new_login
from dfs.cli.parse import parse
from dfs.client.errors import PermissionDenied
from dfs.client.sync.bucket import Service
from dfs.client.test.test_logins import ANN, LINE


class PastedTests(SynchronousTestCase):
    def each_pasting(self, text):
        """Yields the path of a file with the text, which is on stdin too."""
        path = Path(self.mktemp())
        for encoding in ("utf-8", "utf-8-sig", "utf-16"):
            path.write_bytes(f"{text}  \r\n".encode(encoding))
            self.patch(sys, "stdin", io.TextIOWrapper(io.BytesIO(path.read_bytes())))
            yield str(path)

    def read(self, *words):
        options = parse(words)
        options.chosen.before(options)
        return options

    def test_chosen_key(self):
        """`dfs user add` and `dfs user key` store the clean secret."""
        for action in ("add", "key"):
            for _ in self.each_pasting("a secret"):
                self.assertEqual(self.read("user", action, "ann", "--access-key", "app ").s3_keys, ("app", "a secret"))

    def test_login(self):
        """`dfs login` takes the line."""
        for _ in self.each_pasting(LINE):
            self.assertEqual(new_login(parse(["login"])), ANN)

    def test_provider(self):
        """`dfs sso add` takes the clean secret."""
        words = "sso", "add", "home", "https://127.0.0.1/", "--client-id", "c", "--rule", "groups=admins:admin"
        for path in self.each_pasting("a secret"):
            self.assertEqual(self.read(*words, "--secret-file", path).secret, "a secret")

    def test_keys_of_a_source(self):
        """A space may belong to that secret, so it is used, and named if the source refuses it."""
        keys = {"AWS_ACCESS_KEY_ID": "root \r", "AWS_SECRET_ACCESS_KEY": "a secret \r"}
        self.patch(os, "environ", keys | {"AWS_EC2_METADATA_DISABLED": "true", "HOME": self.mktemp()})
        service = Service(None, None, "http://127.0.0.1:1", None, 1.0, 1)
        signing = service.client._get_credentials()
        self.assertEqual((signing.access_key, signing.secret_key), ("root", "a secret "))
        answer = {"Error": {"Code": "SignatureDoesNotMatch"}, "ResponseMetadata": {"HTTPStatusCode": 403}}

        def refuse():
            with service._translated():
                raise ClientError(answer, "ListBuckets")

        self.assertIn("ends with a space", self.assertRaises(PermissionDenied, refuse).hint)
