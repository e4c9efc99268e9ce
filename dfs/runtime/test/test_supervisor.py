"""When a server is started again."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.runtime.supervisor import Ending, Supervisor


class SupervisorTests(SynchronousTestCase):
    """The test is the server."""

    name = "a"

    def setUp(self):
        self.now, self.starts, self.logged, self.state = 0, [], [], Ending("no disk")
        self.supervisor = Supervisor(lambda: self.now, self.logged.append)

    def ending(self):
        return self.state

    def start(self):
        self.starts.append(self.now)

    def run_until(self, end):
        while self.now < end:
            self.supervisor.keep([self])
            self.now += 1

    def test_delays(self):
        """A server that keeps failing is tried ever more rarely and reported once; after a good run, at once again."""
        self.run_until(100)
        self.assertEqual((self.starts, self.logged), ([0, 1, 3, 7, 15, 31, 61, 91], ["a is started again: no disk"]))
        self.state = None
        self.run_until(105)
        self.state = Ending("no disk")
        self.run_until(106)
        self.assertEqual((self.starts[-1], len(self.logged)), (105, 2))

    def test_final(self):
        """A server that stopped for good is reported and left alone."""
        self.state = Ending("it was removed", is_final=True)
        self.run_until(50)
        self.assertEqual((self.starts, self.logged), ([], ["a stopped: it was removed"]))
