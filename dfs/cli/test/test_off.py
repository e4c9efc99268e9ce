"""--off ends every setting."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.command import Command
from dfs.cli.errors import UsageError
from dfs.cli.flags import parser_of
from dfs.cli.parse import parse
from dfs.cli.table import ENDINGS, ROWS, load
from dfs.cli.test.test_history import HistoryCase

WITHOUT_SETTINGS = """serve console status import invite retire upload download list cat copy rename delete sync mount
append head tail stat compose watch undo diff versions mkdir rmdir tree du disk-key logout top fsck explain events
whatif audit metrics bench completion manual cluster init meta key store rebuild sim"""

SAME = {
    "quota set p --json 1GiB": "quota set p 1GiB --json",
    "redundancy p --off": "redundancy p unset",
    "history set p --off": "history set p --keep off",
    "history set p --feed --off": "history set p --no-feed",
    "lock set p/a --off": "lock set p/a --remove",
    "lock set p/a --hold --off": "lock set p/a --no-hold",
    "protect --off": "protect off",
    "protect --at-rest --off": "protect off --at-rest",
    "node drain n --off": "node undrain n",
    "rebalance --off": "rebalance --stop",
    "set p/a k l --off": "set p/a k= l=",
}
REFUSED = (
    "quota set p",
    "quota set p 0 --off",
    "redundancy --off",
    "redundancy p 2+1 --off",
    "history set p --keep 1d --off",
    "snapshot schedule p --count 2",
    "lock set p/a --mode governance --for 1d --off",
    "lock enable p --longest 1d --off",
    "protect on --off",
    "node drain n --wait --off",
    "set p/a --off",
    "set p/a k=v --off",
)


class FlagTests(SynchronousTestCase):
    def test_every_command(self):
        """Each command takes --off, answers it with the line to type, or has no setting."""
        for row in ROWS:
            found = load(row)
            actions = {"": found} if isinstance(found, Command) else {each.name: load(each) for each in found}
            for action, command in actions.items():
                if not parser_of(action, "", command).takes("--off") and row.name not in WITHOUT_SETTINGS.split():
                    error = self.assertRaises(UsageError, parse, f"{row.name} {action} --off".split())
                    self.assertIn(ENDINGS[row.name], error.hint)

    def test_hints_parse(self):
        """The suggested lines are valid."""
        for hint in ENDINGS.values():
            for line in hint.split("`")[1::2]:
                parse(line.split()[1:])

    def test_older_spellings(self):
        """--off means what the released spelling means."""
        for new, old in SAME.items():
            found, expected = vars(parse(new.split())), vars(parse(old.split()))
            for name in expected.keys() - {"off", "chosen"}:
                self.assertEqual(found[name], expected[name], (new, name))

    def test_contradictions(self):
        """--off beside a value, or without its subject, is refused."""
        for line in REFUSED:
            error = self.assertRaises(UsageError, parse, line.split())
            self.assertEqual(error.hint.count("--help"), 1, line)


class SettingTests(HistoryCase):
    def test_ends(self):
        """The setting is gone from the cluster."""
        for command, setting, show, word in (
            ("quota set p", "1GiB", "quota list", "GiB"),
            ("snapshot schedule p", "--every 1d --count 2", "history show p --json", "86400"),
            ("versioning p", "--enable", "versioning p --json", "enabled"),
            ("lock enable q", "--mode governance --for 1d --yes", "lock show q", "governance"),
        ):
            self.dfs(f"{command} {setting}")
            self.assertIn(word, self.dfs(show))
            self.dfs(f"{command} --off")
            self.assertNotIn(word, self.dfs(show))

    def test_begins_nothing(self):
        """Versioning and locks are for good, so --off must not bring them in."""
        self.assertIn("not enabled", self.dfs("lock enable p --off --yes"))
        self.assertIn("is off", self.dfs("versioning p --off"))
