"""Rights on a simulated cluster, through the client's API and by raw requests."""

import json
from datetime import UTC, datetime, timedelta

from attrs import evolve
from twisted.internet.defer import Deferred, DeferredList
from twisted.trial.unittest import SynchronousTestCase

from dfs.client.admin.status import ask
from dfs.client.api import ClientOptions, connect
from dfs.client.errors import BadRequest, DFSError, FileExists, FileNotFound, PermissionDenied
from dfs.protocol import messages as m
from dfs.protocol.errors import UnknownRequest
from dfs.protocol.interfaces import PeerInfo
from dfs.protocol.messages import table
from dfs.protocol.messages.rights import Rank
from dfs.protocol.test.samples import samples
from dfs.protocol.values import Provenance, Purpose, Role
from dfs.simulation.cluster.cluster import ClusterSettings, SimulatedCluster
from dfs.simulation.world.host import World
from dfs.test.marks import slow

LARGE = bytes(range(256)) * 600
CLIENT_REQUESTS = [
    message
    for code, variant, message in samples()
    if variant == "full" and table.may_ask(Role.CLIENT, Purpose.CONTROL, code) and not 0x40 <= code <= 0x4F
]


async def collect(items):
    return [item async for item in items]


class TableTests(SynchronousTestCase):
    def test_rows_name_actions(self):
        """A request that any user may send about files names the actions that it takes.  There is no fallback."""
        fields = {"name", "folder", "prefix", "file_id", "file_ids", "files", "uploads", "target", "request"}
        rows = [(each, table.rights_of(type(each))) for each in CLIENT_REQUESTS if fields & {*each.__match_args__}]
        without = {type(each) for each, row in rows if row.rank is Rank.USER and not [*row.needs(each)]}
        self.assertEqual(without, {m.ReportCorrupt, m.CheckAccess, m.Join})
        self.assertEqual({type(actions) for each, row in rows for actions, _ in row.needs(each)}, {int})

    def test_operations_are_changes(self):
        """So they stand in the audit log, except the steps within an upload, and a mount that begins to lock."""
        operations = [type(each) for each in CLIENT_REQUESTS if hasattr(each, "operation")]
        unmarked = {each for each in operations if not table.rights_of(each).changes}
        self.assertEqual(unmarked, {m.AllocateChunks, m.ReplaceChunk, m.AddHolder})


class GuardTests(SynchronousTestCase):
    def setUp(self):
        self.world = World(1)
        self.cluster = SimulatedCluster(self.world)
        self.cluster.start()
        self.host = self.world.host("laptop")
        self.admin = self.client(self.cluster.login)
        self.report, self.secret = self.store("reports/a"), self.store("secret/b")

    def do(self, call):
        return self.cluster.run(collect(call) if hasattr(call, "__aiter__") else call)

    def denied(self, call):
        began = self.world.clock.seconds()
        error = self.assertRaises(PermissionDenied, self.do, call)
        self.assertLess(self.world.clock.seconds() - began, 1.0)
        return error.message

    def client(self, login, any_member=False):
        options = ClientOptions(login=login, any_member=any_member, state_folder="/state")
        client = connect(self.cluster.meta_addresses, runtime=self.host.runtime, disk=self.host.disk, options=options)
        return self.do(client.__aenter__())

    def user(self, *rules, name="ann", any_member=False, **more):
        return self.client(self.do(self.admin.users.add(name, rules, **more)), any_member)

    def store(self, name, content=b"content"):
        self.do(self.admin.upload(content, name, chunk_size=1 << 16))
        return self.do(self.admin.stat(name))

    def names(self, client, prefix=""):
        return [info.name for info in self.do(client.list(prefix))]

    def test_code_above_255(self):
        """A gateway can send such a request in a user's name, and that user's rights apply.  A server that lacks the
        code calls the request unknown."""
        ann, old, new = self.user("reports/:read").login, table.code_of(m.GetFile), 0x7F00 + table.code_of(m.GetFile)
        self.patch(table, "_CODES", table._CODES | {m.GetFile: new})
        codecs = self.patch(table, "_CODECS", table._CODECS | {new: table._CODECS[old]})
        report, secret = (table.wrap(ann.key, m.GetFile(name, None)) for name in ("reports/a", "secret/b"))
        codecs.restore()
        self.assertRaises(UnknownRequest, table.unwrap, report)
        codecs.patch()
        self.patch(table, "TABLE", table.TABLE | {new: table.TABLE[old]})
        self.assertEqual(self.do(self.ask(self.cluster.login, report)).file_id, self.report.file_id)
        self.denied(self.ask(self.cluster.login, secret))

    def test_only_admins_set_times(self):
        """No rule and no policy allows it, for a file of any size or for a delete marker."""
        self.do(self.admin.versions.enable("reports"))
        old = Provenance(1000)
        for user in self.user("*:all,manage"), self.user(name="bob", policies=["readwrite"]):
            for content in b"", b"small", LARGE:
                upload = user.upload(content, "reports/old", chunk_size=1 << 16, provenance=old)
                self.assertIn("only an admin", self.denied(upload))
            self.denied(user.versions.delete("reports/old", provenance=old))
        self.do(self.admin.upload(b"small", "reports/old", provenance=old))
        self.assertEqual(self.do(self.admin.stat("reports/old")).last_change_ms, 1000)

    def read(self, client, name):
        return self.do(self.do(client.open(name)).read())

    def ask(self, login, request, member=""):
        address = self.cluster.peers[member or self.do(self.admin.status()).leader]
        return ask(self.host.runtime, address, request, object, login)

    def allowed(self, login):
        """The kinds of requests that are not refused, when each is about a file that is there."""

        def aimed(request):
            if hasattr(request, "request"):
                return evolve(request, request=aimed(request.request))
            if hasattr(request, "files"):
                return evolve(request, files=tuple(map(aimed, request.files)))
            if isinstance(request, m.AsUser):
                return table.wrap(self.cluster.login.key, m.GetStatus())
            return evolve(request, file_id=self.secret.file_id) if hasattr(request, "file_id") else request

        found = set()
        for request in CLIENT_REQUESTS:
            try:
                self.do(self.ask(login, aimed(request)))
            except DFSError as error:
                if isinstance(error, PermissionDenied):
                    continue
            found.add(type(request))
        return found

    @slow
    def test_nothing_by_default(self):
        """Of all requests a guest may ask only who it is, and a user without rules only how the cluster stands."""
        self.assertEqual(self.allowed(None), {m.GetAccess, m.Echo})
        cluster = {m.GetStatus, m.GetMembers, m.ListNodes, m.GetRedundancy, m.GetMetrics, m.GetOverview}
        cluster |= {m.GetTrends, m.GetSafety, m.GetSpace, m.GetLineage}
        cluster |= {m.GetAuthority, m.ListPublic, m.ListMirrors, m.ListUnprotected}  # cut down to what it may list
        own = {m.GetAccess, m.GetTicket, m.GetTemporaryKey}
        self.assertEqual(self.allowed(self.user().login), {m.Echo, m.ReportCorrupt, *own, *cluster})

    def test_reader(self):
        """Read and list allow no change, by name or by id, and a refusal by id does not tell the name."""
        ann = self.user("reports/:read,list")
        self.assertEqual(self.read(ann, "reports/a"), b"content")
        self.assertIn("ann may not write 'reports/c'", self.denied(ann.upload(LARGE, "reports/c")))
        self.denied(ann.upload(b"small", "reports/c"))
        self.denied(ann.delete("reports/a"))
        self.denied(ann.delete(file_id=self.report.file_id))
        self.denied(ann.rename("reports/a", "reports/c"))
        self.denied(ann.open("secret/b"))
        self.denied(ann.stat("secret/missing"))
        self.assertNotIn("secret", self.denied(ann.stat(file_id=self.secret.file_id)))
        self.assertRaises(FileNotFound, self.do, ann.stat("reports"))
        self.assertEqual(self.names(self.admin), ["reports/a", "secret/b"])

    def test_writer(self):
        """Write alone stores files of every kind, and reads none."""
        ann = self.user("drop/:write")
        self.do(ann.upload(b"small", "drop/small"))
        self.do(ann.upload(LARGE, "drop/large", chunk_size=1 << 16))
        upload = self.do(ann.multipart.begin("drop/parts"))
        self.do(ann.multipart.complete(upload, [self.do(ann.multipart.upload_part(upload, 1, LARGE))]))
        self.assertEqual(self.read(self.admin, "drop/parts"), LARGE)
        self.denied(ann.chunks(self.do(ann.stat("drop/large"))))
        self.denied(ann.list("drop/"))
        self.do(ann.monitor.report_kept_copies(m.ReportKeptCopies("desk", "/state/mount", 1)))

    def test_no_way_round_read(self):
        """What one may not read cannot be copied, moved or restored to where one may."""
        ann = self.user("mine/:all", "secret/:write,list,delete")
        self.denied(ann.copy("secret/b", "mine/b"))
        self.denied(ann.rename("secret/b", "mine/b"))
        self.denied(ann.folders.rename("secret/", "mine/secret/"))
        self.denied(ann.multipart.copy_part(self.do(ann.multipart.begin("mine/b")), 1, m.Source("secret/b")))
        self.denied(ann.restore(self.secret.file_id, "mine/b"))

    def test_rename_brings_no_rule_to_a_drop_box(self):
        """A user who may only write to a folder cannot plant an expiry rule there; one with all rights can."""
        ann = self.user("mine/:all", "other/:all", "drop/:write")
        for target, rules in (("drop/", 0), ("other/", 1)):
            self.do(ann.upload(b"x", "mine/a"))
            self.do(ann.folders.set_expiry("mine/", [m.ExpiryRule("mine/", 86_400_000)]))
            self.do(ann.folders.rename("mine/", target))
            self.assertEqual(len(self.do(self.admin.folders.expiry(target))), rules)

    def test_composed(self):
        """A copy is read by the right to the copy, which opens no other content and hides the original's name."""
        content = self.store("secret/large", LARGE)
        copy = self.do(self.admin.copy("secret/large", "reports/copy"))
        ann = self.user("reports/:read")
        self.assertEqual(self.read(ann, "reports/copy"), LARGE)
        self.assertEqual(len(self.do(ann.chunks(copy))), 3)
        self.denied(ann.chunks(content))
        other = m.ListChunks(self.secret.file_id, 0, 1, m.ShownBy(copy.file_id, 0))
        self.assertRaises(FileNotFound, self.do, self.ask(ann.login, other))
        for request in (m.ListExtents(copy.file_id, 0, 9), m.OpenRange("reports/copy", 0, 9)):
            self.assertNotIn("secret", repr(self.do(self.ask(ann.login, request))))

    def test_content_under_a_former_name(self):
        """Parts and the originals of copies are closed to readers of the name under which they were stored."""
        ann = self.user("reports/:read")
        upload = self.do(self.admin.multipart.begin("reports/parts"))
        part = self.do(self.admin.multipart.upload_part(upload, 1, b"part"))
        self.do(self.admin.multipart.complete(upload, [part]))
        self.do(self.admin.rename("reports/parts", "secret/parts"))
        self.do(self.admin.copy("reports/a", "secret/a"))
        self.do(self.admin.copy("secret/b", "reports/a", replace=True))
        self.assertEqual(self.do(self.admin.trash()), [])
        for content in (part.version, self.report.file_id):
            self.assertRaises(FileNotFound, self.do, self.ask(ann.login, m.ListChunks(content, 0, 1)))
            opened = self.do(self.ask(ann.login, m.OpenFiles((m.GetFile(None, content),))))
            self.assertEqual(opened.files, (m.OpenedFile(None, None),))

    def test_reader_during_an_append(self):
        """The version that was opened before still gets grants."""
        ann = self.user("reports/:read")
        self.do(self.admin.upload(b"more", "reports/a", append=True))
        (chunk,) = self.do(ann.chunks(self.report))
        self.assertIsNotNone(chunk.grant)

    def test_merges(self):
        """A writer who may read merges a log.  One who may not appends all the same, and learns nothing of the file."""
        ann, bob = self.user("reports/:read,write"), self.user("reports/:write", name="bob")
        for _ in range(9):
            self.do(bob.upload(b"content", "reports/a", append=True))
        self.assertEqual(self.do(self.ask(bob.login, m.PlanMerge("reports/a"))), m.Done())
        self.denied(self.ask(ann.login, m.PlanMerge("secret/b")))

        self.do(ann.upload(b"content", "reports/a", append=True))
        listing = m.ListExtents(self.do(ann.stat("reports/a")).file_id, 0, 99)
        self.assertEqual([each.length for each in self.do(self.ask(ann.login, listing)).extents], [70, 7])
        self.assertEqual(self.read(ann, "reports/a"), 11 * b"content")
        self.denied(self.ask(bob.login, listing))

    def test_listings(self):
        """Pages, folders, usage and open uploads show only what one may list, also by followers."""
        for name in ("a", "reports/x/1", "secret/open/1", "secret/open/2", "secret/z", "z/1"):
            self.store(name)
        self.do(self.admin.multipart.begin("secret/parts"))
        ann = self.user("secret/open/:list", "reports/:list", "reports/x/:list", any_member=True)
        self.assertEqual(self.names(ann), ["reports/a", "reports/x/1", "secret/open/1", "secret/open/2"])
        self.assertEqual([each.name for each in self.do(ann.level())], ["reports/", "secret/"])
        self.assertEqual([each.name for each in self.do(ann.level("secret/"))], ["secret/open/"])
        page = self.do(self.ask(ann.login, m.ListFiles("", b"reports/x/1", 1)))
        self.assertEqual(([info.name for info in page.files], page.token), (["secret/open/1"], b"secret/open/1"))
        self.assertEqual([each.folder for each in self.do(ann.folders.usage())], ["reports/"])
        self.assertEqual(self.do(ann.multipart.list("")), [])
        self.denied(ann.list("z/"))
        self.denied(ann.chunks(self.secret))

    def test_batches(self):
        """A refused file takes none along that travelled with it, and none slips through with them."""
        ann = self.user("reports/:all")

        def together(call, *names):
            calls = DeferredList([Deferred.fromCoroutine(call(name)) for name in names], consumeErrors=True)
            return [done or result.type for done, result in self.world.run_until(calls)]

        expected = [True, PermissionDenied, True]
        self.assertEqual(together(lambda name: ann.upload(b"x", name), "reports/c", "secret/c", "reports/d"), expected)
        self.assertEqual(together(ann.delete, "reports/a", "secret/b", "reports/c"), expected)
        self.assertEqual(self.names(self.admin), ["reports/d", "secret/b"])

    def test_member_that_lags(self):
        """A follower that has not heard of a change yet answers by the new rights, not by those that it knows."""
        ann = self.user("secret/:read")
        self.world.run(1.0)
        leader = self.do(self.admin.status()).leader
        follower = next(name for name in self.cluster.meta if name != leader)
        request = m.GetFileAt(0, m.GetFile("secret/b", None))

        self.world.network.slow(self.cluster.meta[leader].host.ip, self.cluster.meta[follower].host.ip, 0.3)

        def after(*rules):
            self.do(self.admin.users.change("ann", rules))
            return self.do(self.ask(ann.login, request, follower))

        self.assertIn("rights changed", str(self.assertRaises(DFSError, after)))
        self.assertEqual(after("secret/:read").answer.name, "secret/b")

    def test_only_admins_erase_the_trash(self):
        """A user with every right can neither empty it nor delete by id there, even by naming a file twice."""
        self.world = World(1)
        self.cluster = SimulatedCluster(self.world, ClusterSettings(keep_deleted=3600.0))
        self.cluster.start()
        self.host = self.world.host("laptop")
        self.admin = self.client(self.cluster.login)
        ann, file_id = self.user("*:all,manage"), self.store("reports/a").file_id
        twice = (m.GetFile(None, file_id),) * 2
        deleted = self.do(ann._context.mutate(lambda operation: m.DeleteFiles(operation, twice), m.FilesDeleted))
        self.assertEqual([each.refusal is None for each in deleted.outcomes], [True, False])
        self.assertIn("only an admin", self.denied(ann.delete(file_id=file_id)))
        self.denied(ann.history.empty_trash())
        self.assertEqual([each.info.file_id for each in self.do(ann.trash())], [file_id])
        self.do(self.admin.delete(file_id=file_id))
        self.assertEqual(self.do(ann.trash()), [])

    def test_keys_end_with_their_maker(self):
        """The keys that a main key made are revoked with it, also after it got another secret.  An admin's stay."""
        users, ann = self.admin.users, self.user("reports/:list", s3_keys=("ann", "first secret"))
        made, given = self.client(self.do(ann.users.new_key("ann"))), self.do(users.new_key("ann"))
        self.do(users.change_key("ann", self.do(users.get("ann")).keys[0], m.KeySettings(), "second secret"))
        self.assertEqual(self.names(made), ["reports/a"])
        self.do(users.revoke("ann", self.do(users.get("ann")).keys[-1].number))
        self.denied(made.list())
        self.assertEqual([key.number for key in self.do(users.get("ann")).keys], [given.key])

    def test_keys(self):
        """A key ends when it is revoked or its time is over, on open connections too; the user's others go on."""
        users, first = self.admin.users, self.user("reports/:list")
        second, brief = self.client(self.do(users.new_key("ann"))), self.client(self.do(users.new_key("ann", 3)))
        self.do(users.revoke("ann", first.login.key))
        self.denied(first.list())
        self.assertRaises(PermissionDenied, lambda: self.do(collect(self.client(first.login).list("reports/"))))
        self.world.run(0.5)  # a follower greets with the key until it has applied the entry
        self.assertRaises(PermissionDenied, self.client, first.login)
        self.assertRaises(PermissionDenied, self.client, evolve(second.login, secret=bytes(32)))
        self.assertRaises(PermissionDenied, self.client, evolve(second.login, user="admin"))
        self.world.run(6.0)
        self.denied(brief.list())
        self.assertEqual(self.names(second), ["reports/a"])
        self.assertRaises(FileExists, self.do, users.add("ann"))
        self.do(users.remove("ann"))
        self.do(users.add("ann", "*:all"))
        self.denied(second.list())
        for call in (users.remove("admin"), users.revoke("admin"), users.change("admin", admin=False)):
            self.assertRaises(BadRequest, self.do, call)

    def test_unknown_key(self):
        """It is refused at once, whichever member is asked and though another is down."""
        leader = self.do(self.admin.status()).leader
        down, follower = (name for name in self.cluster.meta if name != leader)
        self.cluster.meta[down].host.kill()
        login = evolve(self.cluster.login, user="nobody", key=1 << 40)
        for meta in (self.cluster.meta_addresses, self.cluster.peers[follower]):
            self.denied(connect(meta, runtime=self.host.runtime, disk=self.host.disk, login=login).status())

    def test_id_that_is_to_come(self):
        """A request for an id that has no name yet does not reach the file which gets that id after the check."""
        peer = PeerInfo(Role.CLIENT, "", Purpose.CONTROL, b"", False, "", user="ann", key=self.user().login.key)
        guard = self.cluster.meta[self.do(self.admin.status()).leader].program._service.guard

        async def handler(request, user):
            return request

        served = self.do(guard.serve(peer, m.OpenFiles((m.GetFile(None, self.secret.file_id + 1),)), handler))
        self.assertEqual(served.files, (m.GetFile(None, 0),))

    def test_gateway(self):
        """A gateway gets signing keys of the last week and has just its user's rights; it cannot become an admin."""
        ann, gateway = self.user("reports/:all"), self.user(name="s3", gateway=True)
        key_id, today = ann.login.access_key_id, datetime.fromtimestamp(self.host.runtime.wall_time(), UTC)
        week, older = (f"{today - timedelta(days):%Y%m%d}" for days in (7, 8))
        self.assertEqual(self.do(gateway.users.signing_key(key_id, week, "eu")), ann.login.signing_key(week, "eu"))
        self.assertRaises(BadRequest, self.do, gateway.users.signing_key(key_id, older, "eu"))
        acting = gateway.acting_as(key_id)
        self.do(acting.upload(LARGE, "reports/c"))
        self.assertEqual(self.read(acting, "reports/c"), LARGE)
        self.denied(acting.open("secret/b"))
        self.denied(gateway.acting_as(None).list())
        self.denied(gateway.acting_as(self.cluster.login.access_key_id).users.add("more", admin=True))
        self.do(self.admin.users.revoke("ann"))
        self.denied(acting.list())

    def test_console_key_of_an_admin(self):
        """A gateway that is no admin does not get it: it would sign in as admin at the console of another gateway."""
        gateway, admin = self.user(name="s3", gateway=True), self.cluster.login.access_key_id
        today = f"{datetime.fromtimestamp(self.host.runtime.wall_time(), UTC):%Y%m%d}"
        self.denied(gateway.users.signing_key(admin, today, "dfs", "console"))
        self.do(gateway.users.signing_key(admin, today, "dfs", "s3"))
        self.do(gateway.users.signing_key(self.user().login.access_key_id, today, "dfs", "console"))
        self.do(self.admin.users.signing_key(admin, today, "dfs", "console"))

    def test_invitations(self):
        """Only a user that `dfs invite` made gets the cluster's key, and only once.  A similar name is not enough."""
        for node in self.cluster.meta.values():
            object.__setattr__(node.program.config, "invitations", True)  # the simulator has no such setting
        self.denied(self.user(name="invitation.mailer").membership.join("new"))
        self.denied(self.user("reports/:read", name="invitation.20260301").membership.join("new"))
        invited = self.user(name="invitation.0123abcd")
        self.assertEqual(self.do(invited.membership.join("new"))[1], "new")
        self.assertRaises(PermissionDenied, self.do, invited.membership.join("other"))

    def test_open(self):
        """Guests of an open cluster may do everything but make keys; protection ends that on open connections too."""
        self.do(self.admin.users.protect(False))
        guest = self.client(None)
        self.do(guest.delete("secret/b"))
        self.denied(guest.users.add("mine", admin=True))
        self.denied(guest.acting_as(self.cluster.login.access_key_id).users.new_key("admin"))
        guests = self.do(self.admin.users.guests())
        self.assertEqual([(each.host, each.request) for each in guests], [(self.host.ip, "AddKey")])
        self.do(self.admin.users.protect())
        self.denied(guest.list())

    def test_audit(self):
        """The log names logins, changes and refusals; no file of a metadata server holds a user's secret."""
        ann = self.user("reports/:all")
        self.do(ann.delete(file_id=self.report.file_id))
        self.denied(ann.delete("secret/b"))
        self.do(ann.list())
        self.world.run(3.0)
        files = dict(files_below(self.cluster.meta[self.do(self.admin.status()).leader].host.disk, "/data"))
        lines = [json.loads(line) for line in files["/data/audit.log"].splitlines()]
        self.assertEqual(
            [(line["request"], line.get("names"), line["outcome"]) for line in lines if line["user"] == "ann"],
            [
                ("Login", None, "ok"),
                ("DeleteFiles", ["reports/a"], "ok"),
                ("DeleteFiles", ["secret/b"], "PermissionDenied"),
            ],
        )
        self.assertIn(ann.login.access_key_id, [line.get("new_key") for line in lines])
        stored = b"".join(files.values())
        self.assertEqual((ann.login.key.to_bytes(8) in stored, ann.login.secret in stored), (True, False))


def files_below(disk, folder):
    for path in (f"{folder}/{name}" for name in disk.list_folder(folder)):
        if disk.stat(path).is_folder:
            yield from files_below(disk, path)
        else:
            yield path, disk.open(path, writable=False).pread(disk.stat(path).length, 0)
