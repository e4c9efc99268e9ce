"""Every reader of a file that people keep or type is given the forms in which editors save it."""

import ast
import io
import json
import os
import sys
from collections.abc import Callable
from datetime import UTC, datetime
from functools import cache
from pathlib import Path
from typing import Any, NamedTuple

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver.tap import Options
from dfs.cli import first_key, minio_environment
from dfs.cli.admin.login import new_login
from dfs.cli.connect import settings_of
from dfs.cli.errors import CommandFailed, UsageError
from dfs.cli.mirror import key_file
from dfs.cli.parse import parse
from dfs.cli.serve.command import read_invitation
from dfs.cli.serve.invite import parse_invitation
from dfs.client import logins
from dfs.client.admin.invitations import invitation_line
from dfs.client.admin.users import parse_policy
from dfs.client.test.test_logins import ANN, LINE
from dfs.codec.text import read_line
from dfs.disk.keys import DiskKeys, WrongKey
from dfs.disk.real import RealDisk
from dfs.gateway import certificate
from dfs.protocol.errors import Forbidden
from dfs.protocol.messages.machines import INVITED
from dfs.protocol.security import authority
from dfs.protocol.security.backup_keys import BackupKey
from dfs.protocol.security.keys import read_key_file
from dfs.protocol.security.ring import Ring
from dfs.runtime.errors import SettingError
from dfs.runtime.local_cluster import CLUSTER_FILE, read_cluster_file
from dfs.runtime.options import REPLICATION
from dfs.runtime.tls import https_context
from dfs.test.marks import slow
from dfs.test.pieces import ROOT

KEY = bytes(range(32))
BACKUP_KEY = BackupKey(KEY)
INVITATION = evolve(ANN, user=f"{INVITED}00", meta=("127.0.0.1:7000",))
POLICY = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "s3:GetObject", "Resource": "*"}]}
SSO = "sso", "add", "home", "https://127.0.0.1/", "--client-id", "c", "--rule", "groups=admins:admin"
NOTE = "# für später\n"


def saved(text: str, has_notes: bool) -> dict[str, bytes]:
    """The forms in which a text is saved, by their names."""
    forms = {"plain": f"{text}\n".encode(), "without a last line end": text.encode()}
    note = NOTE if has_notes else ""
    edited = f"{note}\n{text}\n\n{note}".replace("\n", " \t\n")

    encodings = [("utf-8", ""), *((name, "\ufeff") for name in ("utf-8", "utf-16-le", "utf-16-be"))]
    encodings += [("latin-1", "")] if has_notes else []
    for encoding, mark in encodings:
        forms[f"{mark!r}, {encoding}"] = f"{mark}{text}\r\n".encode(encoding)
        for end in ("\n", "\r\n", "\r"):
            forms[f"edited, {mark!r}, {encoding}, {end!r}"] = (mark + edited.replace("\n", end)).encode(encoding)
    return forms


class Reader(NamedTuple):
    """
    :ivar module: the one that decodes the file.
    :ivar read: gets the path of the file, which is on stdin too.
    """

    module: str
    text: str
    read: Callable[[str], object]
    expected: object
    has_notes: bool = True


def before(*words: str) -> Any:
    """The options of a command, once it has read its files."""
    options = parse(words)
    options.chosen.before(options)
    return options


def daemon_replication(path: str) -> int:
    options = Options()
    options["config"] = path
    return options.read_settings({})[REPLICATION]


def first_secret(path: str) -> str:
    return first_key.from_environment({"DFS_ACCESS_KEY": "first-key", "DFS_SECRET_KEY_FILE": path}).keys[1]


def minio_variables(path: str) -> dict[str, str]:
    return minio_environment.read_variables({minio_environment.ENV_FILE: path})


def minio_password(path: str) -> str:
    return minio_environment.read_key({"MINIO_ROOT_PASSWORD_FILE": os.path.abspath(path)}, "MINIO_ROOT_PASSWORD")[0]


def chosen_secret(action: str) -> str:
    return before("user", action, "ann", "--access-key", "app").s3_keys[1]


def policy(path: str) -> object:
    return json.loads(parse_policy("p", before("user", "policy", "p", "--file", path).allow).text)


def trusted(path: str) -> int:
    return https_context(before(*SSO, "--ca-file", path).authority).cert_store_stats()["x509_ca"]


@cache
def readers() -> dict[str, Reader]:
    ring = Ring.decode(KEY)
    own = authority.issue(ring, "nas", ["nas"], datetime(2026, 1, 1, tzinfo=UTC)) + authority.key_of(ring, "nas")
    secret = "a secret"
    return {
        "backup key": Reader("cli/mirror/key_file", BACKUP_KEY.line(), key_file.read_key, BACKUP_KEY),
        "disk key": Reader(
            "disk/keys", f"{KEY.hex()}\n{'AB' * 32}", lambda path: DiskKeys.read(RealDisk(), path).keys,
            (KEY, b"\xab" * 32),
        ),
        "cluster key": Reader("protocol/security/keys", KEY.hex(), lambda path: read_key_file(RealDisk(), path), KEY),
        "settings of a command": Reader(
            "cli/connect", "lease = 5\nreplication = 2",
            lambda path: settings_of(parse(["ls", "--config", path]))[REPLICATION], 2,
        ),
        "settings of a daemon": Reader("runtime/daemon", "lease = 5\nreplication = 2", daemon_replication, 2),
        "cluster file": Reader(
            "runtime/local_cluster", "a = 1\nb = 2", lambda path: read_cluster_file(os.path.dirname(path)),
            {"a": 1, "b": 2},
        ),
        "MinIO's variables": Reader(
            "cli/minio_environment", "MINIO_A=a\nexport MINIO_B = 'b'", minio_variables,
            {"MINIO_A": "a", "MINIO_B": "b"},
        ),
        "login file": Reader("client/logins", LINE, logins.given, ANN),
        "login on stdin": Reader("cli/admin/login", LINE, lambda _: new_login(parse(["login"])), ANN),
        "login to show": Reader("cli/admin/login", LINE, lambda _: new_login(parse(["login", "--s3"])), ANN),
        "invitation": Reader(
            "cli/serve/command", invitation_line(INVITATION), lambda _: parse_invitation(read_invitation()), INVITATION
        ),
        "webhook": Reader(
            "cli/files/watch", "http://127.0.0.1/", lambda _: before("watch", "a", "--webhook", "-").webhook,
            "http://127.0.0.1/",
        ),
        "certificate": Reader(
            "gateway/certificate", own.decode().strip(), lambda path: bool(certificate.from_files(path, path)), True
        ),
        "authority": Reader("cli/admin/sso", authority.authorities(ring).decode().strip(), trusted, 1),
        # JSON has no notes, and a secret may begin with #.
        "policy": Reader("cli/admin/user", json.dumps(POLICY, indent=2), policy, POLICY, False),
        "first secret": Reader("cli/first_key", secret, first_secret, secret, False),
        "MinIO's password": Reader("cli/minio_environment", secret, minio_password, secret, False),
        "secret of a new user": Reader("cli/admin/user", secret, lambda _: chosen_secret("add"), secret, False),
        "secret of a new key": Reader("cli/admin/user", secret, lambda _: chosen_secret("key"), secret, False),
        "secret of a provider": Reader(
            "cli/admin/sso", secret, lambda path: before(*SSO, "--secret-file", path).secret, secret, False
        ),
        "token": Reader(
            "cli/admin/notify", "#token",
            lambda _: before("notify", "add", "http://127.0.0.1/", "--name", "app", "--token", "-").token, "#token",
            False,
        ),
    }  # fmt: skip


def calls_in(source: str) -> set[str]:
    return {ast.unparse(node.func) for node in ast.walk(ast.parse(source)) if isinstance(node, ast.Call)}


class SavedFormTests(SynchronousTestCase):
    def setUp(self):
        self.path = Path(self.mktemp(), CLUSTER_FILE).resolve()
        self.path.parent.mkdir()

    def read(self, name, content):
        self.path.write_bytes(content)
        with self.path.open(encoding="utf-8") as stdin:
            patch = self.patch(sys, "stdin", stdin)
            try:
                return readers()[name].read(str(self.path))
            finally:
                patch.restore()

    @slow
    def test_every_form(self):
        """Each reader gets the same value from each form."""
        wrong = {}
        for name, reader in readers().items():
            for form, content in saved(reader.text, reader.has_notes).items():
                try:
                    found = self.read(name, content)
                except Exception as error:
                    found = error
                if found != reader.expected:
                    wrong.setdefault(name, (form, found))
        self.assertEqual(wrong, {})

    def test_forms_with_zero_bytes(self):
        """Each reader refuses UTF-32, and UTF-16 without a mark, by an error of its own that asks for UTF-8."""
        refusals = CommandFailed, UsageError, SettingError, WrongKey, Forbidden
        for name, reader in readers().items():
            for encoding in ("utf-16-le", "utf-16-be", "utf-32"):
                error = self.assertRaises(refusals, self.read, name, f"{reader.text}\n".encode(encoding))
                self.assertIn("UTF-8", f"{error} {getattr(error, 'hint', '')}", (name, encoding))

    def test_every_reader(self):
        """Each module that decodes such a file has a row here.  None lets Python decode stdin, but for a yes or no."""
        decoding = set()
        undecoded = set()
        for path in (ROOT / "dfs").rglob("*.py"):
            module = path.relative_to(ROOT / "dfs").with_suffix("")
            source = path.read_text("utf-8")
            if "test" not in module.parts and ("dfs.codec.text import" in source or "sys.stdin.read" in source):
                if calls_in(source) & {"text_of", "read_line"}:
                    decoding.add(str(module))
                if "sys.stdin.read" in source:
                    undecoded.add(str(module))
        self.assertEqual(decoding, {reader.module for reader in readers().values()})
        self.assertEqual(undecoded, {"cli/confirm"})

    def test_value_in_another_encoding(self):
        """Only a note may be in Latin-1.  A value is refused, because nobody knows what its bytes mean."""
        for name, text, error in (
            ("settings of a command", 'disk_key_file = "/schlüssel"', SettingError),
            ("cluster file", 'a = ["ü"]', SettingError),
            ("MinIO's variables", "MINIO_ROOT_PASSWORD=a #für später", UsageError),
            ("first secret", "#für später", UsageError),
            ("token", "#für später", UsageError),
            ("policy", '{"Id": "ü"}', UsageError),
        ):
            self.assertIn("UTF-8", str(self.assertRaises(error, self.read, name, text.encode("latin-1"))), name)

    def test_backup_key_from_paper(self):
        """Its checksum lets the key be found in whatever somebody types."""
        line = BACKUP_KEY.line()
        for text in (
            line.upper(),
            f"The backup key of the NAS, which begins with backup1:\n{line}\nkeep it safe",
            f"{line[:30]}\n{line[30:]}",
            " ".join(line[at : at + 4] for at in range(0, len(line), 4)),
            line.replace("o", "0"),
            f"{line}\n{line}",
        ):
            self.assertEqual(self.read("backup key", text.encode()), BACKUP_KEY, text)

    def test_disk_keys_from_paper(self):
        """Keys may be typed in groups, and on several lines."""
        keys = (KEY, bytes(range(32)))
        for between in (" ", "-", "\n"):
            text = "\n".join(key.hex(between, 4) for key in keys)
            self.assertEqual(self.read("disk key", text.encode()), keys)
            self.assertRaises(WrongKey, self.read, "disk key", f"{text[1:]}0".encode())

    def test_wrong_keys(self):
        """A mistyped key is not passed over as a note, and of two backup keys none is guessed."""
        line = BACKUP_KEY.line()
        for name, text, error, words in (
            ("backup key", line.replace("aaaq", "aaab"), CommandFailed, "mistyped"),
            ("backup key", f"{line}\n{BackupKey(bytes(32)).line()}", CommandFailed, "several"),
            ("disk key", f"{KEY.hex()[1:]}\n{KEY.hex()}", WrongKey, "64 hexadecimal digits"),
            ("login file", f"{LINE}\n{LINE}", SettingError, "no login"),
        ):
            self.assertIn(words, str(self.assertRaises(error, self.read, name, text.encode())))

    def test_line_does_not_wait(self):
        """Nothing is read behind the line, because a terminal or a pipe may stay open."""
        for encoding in ("utf-8", "utf-16-le", "utf-16-be"):
            stream = io.BytesIO("\ufeff\r\nfirst\r\nsecond".encode(encoding))
            self.assertEqual((read_line(stream), stream.read()), ("first", "second".encode(encoding)))
