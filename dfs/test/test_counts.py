"""bench/counts.py counts the calls of the product, and lets no count grow unnoticed."""

from twisted.trial.unittest import SynchronousTestCase

from bench.counts import is_counted, new_record, regressions
from dfs.codec.compile import Codec
from dfs.protocol.messages import GetStatus


class CallTests(SynchronousTestCase):
    def test_compiled_functions(self) -> None:
        """The functions that a codec has compiled count, though no file has them.  Those of a test do not."""
        codec = Codec(GetStatus)
        for function in (codec._read, codec._write, Codec.encode):
            self.assertTrue(is_counted(function.__code__.co_filename))
        self.assertFalse(is_counted(__file__))


class RecordTests(SynchronousTestCase):
    def test_limits(self) -> None:
        """Calls may grow by a twentieth, and other counts by a tenth."""
        recorded = {"put": {"calls": 100.0, "sends": 10.0}}
        self.assertEqual(regressions({"put": {"calls": 104.0, "sends": 10.9}}, recorded), [])
        self.assertEqual(
            regressions({"put": {"calls": 106.0, "sends": 11.1}}, recorded),
            ["put: calls grew from 100 to 106", "put: sends grew from 10 to 11.1"],
        )

    def test_first_sync(self) -> None:
        """An operation that had no sync fails the check with its first one, unless that is rare."""
        recorded = {"get": {"calls": 100.0}}
        self.assertEqual(regressions({"get": {"file syncs": 1.0}}, recorded), ["get: file syncs grew from 0 to 1"])
        self.assertEqual(regressions({"get": {"file syncs": 0.01}}, recorded), [])

    def test_renamed_operation(self) -> None:
        """An operation does not escape the check under a new name."""
        self.assertEqual(
            regressions({"new": {"calls": 900.0}}, {"old": {"calls": 100.0}}),
            ["old: is recorded, but was not measured", "new: is not recorded"],
        )

    def test_recording(self) -> None:
        """Recording lowers counts and adds operations.  It raises only a failing count, and only when asked to."""
        recorded = {"put": {"calls": 100.0, "sends": 10.0, "file syncs": 2.0}}
        found = {"put": {"calls": 104.0, "sends": 9.0, "file syncs": 3.0}, "get": {"calls": 7.0}}
        for accepts_growth, syncs in (False, 2.0), (True, 3.0):
            expected = {"put": {"calls": 100.0, "sends": 9.0, "file syncs": syncs}, "get": {"calls": 7.0}}
            self.assertEqual(new_record(found, recorded, accepts_growth), expected)
