"""The bounds of the audit log."""

import json
from itertools import islice, pairwise

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.access.audit import COUNTING_INTERVAL, RESERVE_BYTES, AuditLog
from dfs.metaserver.access.audit_fields import describe
from dfs.protocol import messages as m
from dfs.protocol.messages import table
from dfs.simulation.world.host import World


class AuditTests(SynchronousTestCase):
    def setUp(self):
        self.world = World(1)
        host = self.world.host("meta")
        self.disk = host.disk
        self.disk.make_folders("/data")
        self.log = AuditLog(host.runtime, self.disk, "/data", 4000)

    def written(self):
        self.world.run_until(self.log.stop())
        names = sorted(self.disk.list_folder("/data"), reverse=True)
        return b"".join(self.disk.open(f"/data/{name}").pread(1 << 20, 0) for name in names)

    def test_size(self):
        """The oldest lines go, and the rest has no gap."""
        for number in range(1, 301):
            self.log.note({"number": number})
            self.world.run(0.3)
        data = self.written()
        numbers = [json.loads(line)["number"] for line in data.splitlines()]
        self.assertTrue(1600 < len(data) <= 4000, len(data))
        self.assertEqual(numbers, list(range(numbers[0], 301)))

    def test_refusals(self):
        """A flood of them is counted, and pushes no other line out."""
        self.log = AuditLog(self.world.hosts["meta"].runtime, self.disk, "/data", 80_000)
        self.log.note({"user": "ann", "request": "DeleteFiles"})
        for minute in range(100):
            for number in range(30):
                self.log.note_refusal({"user": "ann", "address": f"10.0.0.1:{number}"}, is_stranger=False)
                self.log.note_refusal({"key": f"{minute} {number}"}, is_stranger=True)
            self.world.run(COUNTING_INTERVAL)
        self.assertEqual([line.get("request") for line in self.read(False)], ["DeleteFiles", None])
        self.assertIn(30, [line.get("count") for line in self.read(True)])

    def read(self, of_refusals, between=lambda: None):
        page, data = m.AuditPage((), b"", 0), b""
        while (page := self.ask(m.ReadAudit(of_refusals, page.head, page.offset))).pieces:
            data += b"".join(page.pieces)
            between()
        return [*map(json.loads, data.splitlines())]

    def ask(self, request):
        return self.world.run_until(Deferred.fromCoroutine(self.log.read(request)))

    def test_reading_through_a_rotation(self):
        """No line is missed or read twice."""
        numbers = iter(range(1, 200))

        def write():
            for number in islice(numbers, 20):
                self.log.note({"number": number})
            self.world.run(2.0)

        write()
        self.assertEqual([line["number"] for line in self.read(False, write)], list(range(1, 200)))

    def test_resting_disk(self):
        """A login wakes no disk.  It is written with the next other line, or when the disk is awake anyway."""
        log = AuditLog(self.world.hosts["meta"].runtime, self.disk, "/data", 4000, disk_rests=True)
        lengths = [0]
        for step in lambda: None, log.flush, lambda: None, lambda: log.note({"request": "DeleteFiles"}):
            log.note({"request": "Login"}, can_wait=True)
            step()
            self.world.run(5.0)
            lengths.append(self.disk.stat("/data/audit.log").length if self.disk.exists("/data/audit.log") else 0)
        self.assertEqual([after > before for before, after in pairwise(lengths)], [False, True, False, True])
        self.assertEqual(len(self.written().splitlines()), 5)

    def test_full_disk(self):
        """The space behind the end of the file takes the next lines.  Those beyond it are counted."""
        self.log = AuditLog(self.world.hosts["meta"].runtime, self.disk, "/data", 64 << 20)
        self.log.note({"number": 1})
        self.world.run(2.0)
        self.disk.volume.foreign = self.disk.space("/data").free
        self.log.note({"number": 2, "names": ["x" * 100_000]})
        self.assertEqual([line["number"] for line in self.read(False)], [1, 2])

        self.log.note({"number": 3, "names": ["x" * RESERVE_BYTES]})
        self.log.note({"time": "of a copy", "position": 0})
        self.world.run(2.0)
        length = self.disk.stat("/data/audit.log").length
        head = self.ask(m.ReadAudit(False, b"", 0)).head
        self.assertEqual(self.ask(m.ReadAudit(False, head, length)).unwritten, 1)

        self.disk.volume.foreign = 0
        self.log.note({"number": 4})
        self.assertEqual(json.loads(self.written().splitlines()[-1])["left_out"], 1)

    def test_torn_line(self):
        """What a crash left of a line spoils no other."""
        self.disk.open("/data/audit.log", create=True).pwrite([b'{"time'], 0)
        self.log.note({"user": "ann"})
        self.assertEqual(json.loads(self.written().splitlines()[1])["user"], "ann")

    def test_targets_of_notifications(self):
        """The log names where notices go, but no password or token of a webhook or a command."""
        for target, shown in [
            (m.NotifyTarget("https://ann:SECRET@example.org:8443/hooks/SECRET?token=SECRET"), "example.org:8443 ..."),
            (m.NotifyTarget("https://ann:SECRET/SECRET@example.org/"), "..."),
            (m.NotifyTarget("/usr/bin/tell --password SECRET", True), "/usr/bin/tell ..."),
            (m.NotifyTarget("TOKEN=SECRET tell", True), "..."),
            (m.NotifyTarget("http://app/", name="app", token=b"SECRET"), "app ..."),
        ]:
            request = m.ChangeNotifyTarget(m.Operation(bytes(16), 1, 0), target, False)
            line = describe(table.rights_of(m.ChangeNotifyTarget), request)
            expected = {"text": shown, "is_command": target.is_command, "is_heartbeat": False, "name": target.name}
            self.assertEqual(line["arguments"]["target"], expected)
