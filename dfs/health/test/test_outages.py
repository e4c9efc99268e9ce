"""The problem of a `dfs serve` that serves nothing."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.health.assessment import assess, unreachable
from dfs.health.outages import TRANSIENT_CAUSES, problem_of
from dfs.health.test.clusters import served
from dfs.health.test.test_assessment import NO_LEADER, alarms
from dfs.protocol import messages as m

LINE = m.ServeLine("nas", ("/mnt/1", "/mnt/my disk"), "/ssd", "/etc/dfs.key")
WITHOUT_RECOVERY = TRANSIENT_CAUSES | {"full-disks", "too-old", "no-disk", "no-election", "serve-ended"}


def outage(cause):
    return m.ServeOutage(cause, "a", LINE, ("/mnt/1",), ("/mnt/2 on nas",), (), "/mnt/1/metadata", 1, 3)


class OutageTests(SynchronousTestCase):
    def test_one_problem_everywhere(self):
        """With some members and with none, the cause replaces its symptoms, in the words of the log."""
        symptoms = alarms(("metadata-behind", "nasa-3.m1"), ("no-leader", "nasa-3.m1"))
        for cause in m.OutageCause:
            given = served(silent=[0, 1], alarms=symptoms, outages=(outage(cause),), **NO_LEADER)
            for health in assess(given), unreachable(None, "no answer", outage(cause)):
                self.assertEqual([each.message for each in health.problems], [problem_of(outage(cause)).message])

    def test_limit_of_a_merge(self):
        """Each advice that promises the other side's files says which of them are not added, and may be lost."""
        fork = served(leader="nasa-1.m1", alarms=alarms((m.ProblemKind.FORKED, "a:/mnt/1/aside")))
        for problem in problem_of(outage("forked")), assess(fork).problems[0]:
            (promise,) = [text for step in problem.advice if "are added" in (text := step.sentence_for(()))]
            self.assertRegex(promise, "restored .* not added.* lost")

    def test_recovery_comes_last(self):
        """It is never the first step while something is missing, and none at all where another step ends the outage."""
        for cause in m.OutageCause:
            steps = problem_of(outage(cause)).advice
            recoveries = [at for at, step in enumerate(steps) if "--recover" in step.sentence_for(())]
            self.assertEqual(recoveries, [] if cause in WITHOUT_RECOVERY else [len(steps) - 1], cause)
            self.assertNotIn(0, recoveries)

    def test_complete_commands(self):
        """They have all folders and the disk key of the machine, and a look has a port that is free."""
        folders = "/mnt/1 '/mnt/my disk' --metadata /ssd --disk-key-file /etc/dfs.key"
        _, look, recover = problem_of(outage("missing-members")).advice
        self.assertEqual(look.lines(), [f"dfs serve --read-only --gateway 127.0.0.1:0 --https off {folders}"])
        self.assertEqual(recover.lines(["--dir", "/mnt/1"]), [f"dfs serve --recover {folders}"])

    def test_several_machines(self):
        """The cause that explains most is shown.  That of a newer release is passed over, and a leader ends all."""
        reported = tuple(map(outage, ("novel", "missing-members", "full-disks")))
        self.assertEqual(assess(served(silent=[0, 1], outages=reported, **NO_LEADER)).problems[0].subject, "full-disks")
        self.assertEqual(assess(served(outages=reported)).problems, ())
