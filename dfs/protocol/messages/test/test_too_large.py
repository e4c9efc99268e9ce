"""The refusals of requests that exceed a limit."""

from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

import dfs
from dfs.codec.fields import Items, Layout, Maybe, layout_of
from dfs.protocol import messages as m
from dfs.protocol.errors import BadRequest
from dfs.protocol.messages.table import TABLE, encode
from dfs.protocol.messages.too_large import LISTS

MANUAL = Path(dfs.__file__).parent.parent / "doc" / "limits.md"
SETTINGS = ("users", "permits", "sign_on", "folders", "history", "events", "notify", "mirrors", "mirror_targets")
"""The modules with the requests by which users change settings."""
FILLED_BY_DFS = {"User.allowed", "User.denied", "Person.conditions", "BackupHistory.listed"}


def lists(kind, field=""):
    """Each list within a kind of field, as CLASS.FIELD with its limit."""
    if isinstance(kind, Layout):
        for each in kind.fields:
            yield from lists(each.kind, f"{kind.cls.__name__}.{each.name}")
    if isinstance(kind, Items):
        yield field, kind.limit
    if isinstance(kind, Items | Maybe):
        yield from lists(kind.kind, field)


def lists_of_settings():
    changes = (entry.cls for entry in TABLE.values() if entry.senders and entry.rights.changes)
    requests = (cls for cls in changes if cls.__module__.rpartition(".")[2] in SETTINGS)
    return {field: limit for cls in requests for field, limit in lists(layout_of(cls))}


class RefusalTests(SynchronousTestCase):
    def test_words(self):
        """A refusal names what the user gave, its limit, and what to do."""
        rules = tuple(m.Rule(f"box/{number}/", 1) for number in range(65))
        for request, message, hint in (
            (
                m.ChangeUser(m.Operation(bytes(16), 1, 0), m.User("anna", rules), m.User("anna", ())),
                "a user may have 64 rules, not 65",
                "attach a policy",
            ),
            (m.ListFiles("", b"", 1, delimiter="é" * 9), "the delimiter may have 16 bytes, not 18", "shorten it"),
        ):
            error = self.assertRaises(BadRequest, encode, request)
            self.assertEqual(error.message, message)
            self.assertIn(hint, error.hint)

    def test_each_list_has_words(self):
        """A new list in a setting needs its sentence."""
        self.assertEqual(lists_of_settings().keys() - FILLED_BY_DFS, LISTS.keys())

    def test_manual(self):
        """The manual has each of these limits, in the words of its refusal."""
        manual = MANUAL.read_text().replace(",", "")
        limits = lists_of_settings()
        for field, (sentence, _) in LISTS.items():
            noun = sentence.partition("{} ")[2].split()[0]
            self.assertIn(f" {limits[field]} {noun}", manual, field)
