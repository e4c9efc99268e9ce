"""Secrets that are given with spaces, line ends or a byte-order mark around them."""

import io
import os
import sys

from botocore.exceptions import ClientError
from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.parse import parse
from dfs.client.errors import PermissionDenied
from dfs.client.sync.boto_service import BotoService


class PastedTests(SynchronousTestCase):
    def test_chosen_key(self):
        """`dfs user add` and `dfs user key` store the clean key and secret."""
        for action in ("add", "key"):
            self.patch(sys, "stdin", io.TextIOWrapper(io.BytesIO(b"a secret  \r\n")))
            options = parse(["user", action, "ann", "--access-key", "app "])
            options.chosen.before(options)
            self.assertEqual(options.s3_keys, ("app", "a secret"))

    def test_keys_of_a_source(self):
        """A space may belong to that secret, so it is used, and named if the source refuses it."""
        keys = {"AWS_ACCESS_KEY_ID": "root \r", "AWS_SECRET_ACCESS_KEY": "a secret \r"}
        self.patch(os, "environ", keys | {"AWS_EC2_METADATA_DISABLED": "true", "HOME": self.mktemp()})
        service = BotoService(None, None, "http://127.0.0.1:1", None, 1.0, 1)
        signing = service.client._get_credentials()
        self.assertEqual((signing.access_key, signing.secret_key), ("root", "a secret "))
        metadata = {"HTTPStatusCode": 403, "HTTPHeaders": {}}
        answer = {"Error": {"Code": "SignatureDoesNotMatch"}, "ResponseMetadata": metadata}

        def refuse():
            with service._translated():
                raise ClientError(answer, "ListBuckets")

        self.assertIn("ends with a space", self.assertRaises(PermissionDenied, refuse).hint)
