"""As few processes as possible are in use, and these share the connections."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.gateway.spread.balance import CALM_ROUNDS, SHED_ALL, Balance, Load


class BalanceTests(SynchronousTestCase):
    def setUp(self):
        self.balance = Balance(3)

    def plan(self, *loads, rounds=1):
        """Each load is how busy a process is, and its active connections.  The width, and what each sheds."""
        for _ in range(rounds):
            shed = self.balance.plan({row: Load(busy, active, active) for row, (busy, active) in enumerate(loads)})
        return self.balance.width, list(shed.values())

    def test_stays_alone(self):
        """Neither many connections with little work nor one busy connection bring a further process."""
        self.assertEqual(self.plan((0.7, 100), rounds=20), (1, [0]))
        self.assertEqual(self.plan((1.0, 1), rounds=20), (1, [0]))

    def test_grows_one_by_one(self):
        """Connections are shed only once there is a process to take them, and the limit holds."""
        self.assertEqual(self.plan((1.0, 16), rounds=5), (2, [0]))
        self.assertEqual(self.plan((1.0, 16), (0.0, 0)), (2, [8, 0]))
        self.assertEqual(self.plan((0.9, 8), (0.9, 8)), (3, [0, 0]))
        self.assertEqual(self.plan((1.0, 8), (1.0, 4), (1.0, 4), rounds=5), (3, [0, 0, 0]))

    def test_shrinks_late(self):
        """After some calm rounds in a row the last process sheds all, and gets no more."""
        self.plan((1.0, 16))
        self.assertEqual(self.plan((0.2, 8), (0.2, 8), rounds=CALM_ROUNDS - 1), (2, [0, 0]))
        self.assertEqual(self.plan((0.3, 8), (0.3, 8), rounds=CALM_ROUNDS), (2, [0, 0]))
        self.assertEqual(self.plan((0.2, 8), (0.2, 8), rounds=CALM_ROUNDS), (1, [0, SHED_ALL]))
        self.assertEqual(self.balance.choose({0: Load(active=8), 1: Load()}, False), 0)

    def test_choice(self):
        """New connections level the active ones.  At the limit they go where an idle one can be closed."""
        self.plan((1.0, 16))
        loads = {0: Load(active=2), 1: Load(), 2: Load(spare=1)}
        self.assertEqual([self.balance.choose(loads, False) for _ in range(5)], [1, 1, 0, 1, 0])
        self.assertEqual(self.balance.choose(loads, True), 2)
