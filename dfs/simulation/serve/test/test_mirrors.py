"""Which machine runs a mirror that has a stored target, and who gets its secret."""

from attrs import evolve

from dfs.client.admin.mirror_records import MirrorRecords
from dfs.client.backup.mirrors import Target
from dfs.client.errors import BadRequest, FileExists, PermissionDenied, PreconditionFailed
from dfs.metaserver.leader.mirror_machines import TAKEOVER_AFTER
from dfs.simulation.serve.mirrors import NAME, TARGET, check_one_runner, running_on, store_target
from dfs.simulation.serve.runners import WRONG_SECRET
from dfs.simulation.serve.test.test_recovery import ServeCase
from dfs.test.marks import slow


class StoredTargetTests(ServeCase):
    def refused(self, kind, work):
        with self.assertRaises(kind) as raised:
            self.ask(work)
        return raised.exception

    @slow
    def test_one_machine(self):
        """A target that fails its test adds nothing and leaves no process.  A good one runs until it is removed, and
        gets a new process for new keys."""
        nas = self.machine(1)
        self.wait(30.0)  # it is idle now
        wrong = evolve(TARGET, secret_key=WRONG_SECRET)
        self.refused(PermissionDenied, lambda fs: fs.mirrors.set_up(NAME, wrong))
        self.assertEqual(self.ask(lambda fs: fs.mirrors.list()), [])
        self.wait(5.0)
        self.assertEqual([each for each in nas.launcher.runners if not each.start.has_ended], [])

        self.do(store_target(self.owner))
        self.assertIs(self.do(check_one_runner(self.owner, 5.0)), nas)
        self.refused(FileExists, lambda fs: fs.mirrors.set_up(NAME, TARGET))
        shown = self.ask(lambda fs: fs.mirrors.target(NAME))
        self.assertEqual(shown, evolve(TARGET, secret_key=""))

        self.refused(PermissionDenied, lambda fs: fs.mirrors.set_target(NAME, wrong))
        elsewhere = evolve(shown, endpoint_url="https://other.example")
        self.assertIn("secret", self.refused(BadRequest, lambda fs: fs.mirrors.set_target(NAME, elsewhere)).message)
        self.ask(lambda fs: fs.mirrors.set_target(NAME, evolve(shown, limit=50_000)))
        self.wait(5.0)
        self.do(check_one_runner(self.owner, 0.0))
        self.assertEqual(nas.launcher.runners[-1].opened.target.limit, 50_000)

        former = nas.launcher.runners[-1]
        self.ask(lambda fs: fs.mirrors.copy_now(NAME))
        self.wait(5.0)
        self.do(check_one_runner(self.owner, 0.0))
        self.assertIsNot(nas.launcher.runners[-1], former)
        self.assertEqual(nas.launcher.runners[-1].opened, former.opened)

        self.ask(lambda fs: fs.mirrors.remove(NAME))
        self.wait(5.0)
        self.assertEqual(running_on(self.owner), [])

    @slow
    def test_verdict_lost_with_the_leader(self):
        """The next leader asks for the same test before the machine has heard that it was over.  It gets a verdict."""
        nas = self.machine(1)

        async def report_to_former_leader(*_):
            once.restore()

        once = self.patch(MirrorRecords, "report_test", report_to_former_leader)
        self.assertEqual(self.ask(lambda fs: fs.mirrors.test_target(TARGET)).machine, nas.name)
        self.wait(5.0)
        self.assertEqual([each.start.has_ended for each in nas.launcher.runners], [True])

    @slow
    def test_takeover(self):
        """A bucket's mirror moves away from a machine that is cut off, but not at once.  That machine is then refused
        the secret, and stops when it is back.  A folder's mirror stays."""
        for _ in range(3):
            self.machine(1)
        self.do(store_target(self.owner))
        first = self.do(check_one_runner(self.owner))
        other, third = (each for each in self.owner.machines if each is not first)
        unknown = self.refused(BadRequest, lambda fs: fs.mirrors.test_target(Target("/mnt/usb", machine="nas9")))
        self.assertIn(first.name, unknown.hint)
        self.ask(
            lambda fs: fs.mirrors.set_up(
                "usb", Target("/mnt/usb", machine=first.name), key=fs.mirrors.new_key(), another_key=True
            )
        )

        async def at_other(work):
            async with self.owner.client(other) as client:
                return await work(client.mirrors)

        def machines():
            return [each.machine for each in self.do(at_other(lambda mirrors: mirrors.list()))]

        for each in (other, third):
            self.owner.switch.cut(first.name, each.name)
        self.wait(TAKEOVER_AFTER - 10.0)
        self.assertEqual(machines(), [first.name] * 2)
        self.wait(30.0)
        second, of_folder = machines()
        self.assertEqual((second != first.name, of_folder), (True, first.name))
        with self.assertRaises(PreconditionFailed):
            self.do(at_other(lambda mirrors: mirrors.open_target(NAME, first.name)))

        self.owner.switch.heal()
        self.wait(20.0)
        self.assertEqual(sorted(each.name for each in running_on(self.owner)), sorted([first.name, second]))
