"""The first S3 key, as the environment gives it."""

import io
import json
import os
import sys
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.cli import minio_environment as minio
from dfs.cli.admin import user
from dfs.cli.environment_marks import Marks
from dfs.cli.errors import UsageError
from dfs.cli.first_key import FirstKey, from_environment
from dfs.cli.parse import parse
from dfs.client.api import connect
from dfs.client.backup.restore.users import UserRestore, lacking_keys
from dfs.client.iam.public import exact_public
from dfs.protocol.messages import ADMIN, EventRule, KeyInfo, KeyTerms, ProblemKind, Right, SavedKey, UserTerms
from dfs.protocol.messages.imports import ENVIRONMENT_MARK
from dfs.protocol.security.backup_keys import SavedAccount, SavedUsers
from dfs.protocol.security.logins import signing_key
from dfs.runtime.concurrency import gather
from dfs.simulation.cluster.cluster import ClusterSettings, SimulatedCluster
from dfs.simulation.world.host import World
from dfs.test.marks import slow


class PodTests(SynchronousTestCase):
    @slow
    def test_at_the_same_time(self):
        """Machines that all add the key, and later all change its secret, succeed without a complaint.  Spaces
        around a secret are dropped, unless it is stored with them already."""
        world = World(1)
        cluster, runtime = SimulatedCluster(world, ClusterSettings()), world.host("pods").runtime
        cluster.start()
        cluster.run(cluster.wait_ready())
        admin = evolve(cluster.login, meta=tuple(cluster.peers.values()))
        pods = [Marks(name, set("abcde") - {name}, self.fail) for name in "abcde"]

        async def start(secret):
            first = from_environment({"DFS_ACCESS_KEY": "first-key", "DFS_SECRET_KEY": secret, "DFS_BUCKETS": "media"})
            await gather(runtime.reactor, [first.provide(admin, runtime, marks) for marks in pods])
            async with connect(admin.meta, runtime=runtime, login=admin) as client:
                return await client.users.signing_key("first-key", day, "")

        day = f"{datetime.fromtimestamp(runtime.wall_time(), UTC):%Y%m%d}"
        for secret in ("first secret", "second secret"):
            self.assertEqual(cluster.run(start(secret)), signing_key(secret, day, "", "s3"))

        async def store_as_before(secret):
            await FirstKey(("first-key", secret), {}, {}, (), ()).provide(admin, runtime, pods[0])

        self.assertEqual(cluster.run(start("third secret ")), signing_key("third secret", day, "", "s3"))
        cluster.run(store_as_before("third secret "))
        self.assertEqual(cluster.run(start("third secret ")), signing_key("third secret ", day, "", "s3"))


class ChangedVariablesTests(SynchronousTestCase):
    FIRST = frozendict({
        minio.USER: "minioadmin", minio.PASSWORD: "minioadmin", "DFS_BUCKETS": "media:public",
        f"{minio.WEBHOOK}ENABLE_app": "on", f"{minio.WEBHOOK}ENDPOINT_app": "http://app.invalid/",
    })  # fmt: skip
    SECOND = frozendict({minio.USER: "owner", minio.PASSWORD: "a new secret", "DFS_BUCKETS": "media"})

    def setUp(self):
        self.cluster = SimulatedCluster(World(1))
        self.cluster.start()
        self.do = self.cluster.run
        self.do(self.cluster.wait_ready())
        self.fs = self.do(self.cluster.client().enter())
        self.runtime = self.cluster.world.host("starter").runtime
        self.lines = []

    def start(self, variables, machine="a", others=()):
        """Returns admin's access keys, the public prefixes and the names of the webhooks."""
        admin = evolve(self.cluster.login, meta=tuple(self.cluster.peers.values()))
        marks = Marks(machine, others, self.lines.append)
        self.assertTrue(self.do(with_minio(variables).provide(admin, self.runtime, marks)))
        return (
            {key.access_key for key in self.do(self.fs.users.get("admin")).keys if key.access_key},
            {rule.prefix for rule in self.do(self.fs.users.public())},
            {each.target.name for each in self.do(self.fs.notify.list()).deliveries},
        )

    @slow
    def test_taken_back(self):
        """Other variables end the former key, public bucket and webhook.  What was made by hand stays."""
        self.do(self.fs.users.new_key("admin", s3_keys=("by-hand", "another secret")))
        self.do(self.fs.folders.make("site"))
        self.do(self.fs.users.set_public("site/", Right.READ))
        self.do(self.fs.notify.add("http://own.invalid/", name="own"))
        first = self.start(self.FIRST)
        self.assertEqual(first, ({"by-hand", "minioadmin"}, {"site/", "media/"}, {"own", "app"}))
        self.do(self.fs.notify.set_rules("media/", [EventRule(to, ("s3:ObjectCreated:*",)) for to in ("app", "own")]))

        self.assertEqual((self.start({}), self.lines), (first, []))
        self.assertEqual(self.start(self.SECOND), ({"by-hand", "owner"}, {"site/"}, {"own"}))
        self.assertEqual([rule.target for rule in self.do(self.fs.notify.rules("media/"))], ["own"])
        self.assertIn("minioadmin", self.lines[0])

    def unnamed(self):
        """The problems of status, by their subjects.  Each is about a key."""
        self.cluster.world.run(3.0)
        problems = self.do(self.fs.monitor.health(counts=False)).problems
        self.assertLessEqual({each.kind for each in problems}, {ProblemKind.UNNAMED_KEY})
        return {each.subject: each for each in problems}

    def type(self, words):
        self.assertEqual(self.do(user.user(self.fs, parse(words[1:]))), 0)

    @slow
    def test_key_of_an_older_release(self):
        """A key without a mark is a problem once the variables name another, until it is revoked or confirmed.  One
        that is made by hand later is none.
        """
        self.patch(sys, "stdout", io.StringIO())
        for name in "minioadmin", "needed":
            self.do(self.fs.users.new_key("admin", s3_keys=(name, "an old secret")))
        self.start({})
        self.assertEqual(self.unnamed(), {})

        self.assertEqual(self.start(self.SECOND)[0], {"minioadmin", "needed", "owner"})
        problems = self.unnamed()
        self.assertEqual(set(problems), {"minioadmin", "needed"})
        self.type(*problems["minioadmin"].advice[0].commands)
        self.type(problems["needed"].sentence.split("confirm it with `")[1].partition("`")[0].split())

        self.do(self.fs.users.new_key("admin", s3_keys=("by-hand", "another secret")))
        self.assertEqual((self.start(self.SECOND)[0], self.unnamed()), ({"needed", "owner", "by-hand"}, {}))

    @slow
    def test_variables_are_gone(self):
        """Their key goes on working, and is a problem until they name it again or name another."""
        self.start(self.FIRST)
        self.start({}, "b", ["a"])
        self.assertEqual(self.unnamed(), {})
        for variables, keys in (self.FIRST, {"minioadmin"}), (self.SECOND, {"owner"}):
            self.assertEqual((self.start({})[0], set(self.unnamed())), ({"minioadmin"}, {"minioadmin"}))
            self.assertEqual((self.start(variables)[0], self.unnamed()), (keys, {}))

    @slow
    def test_rest_of_policy(self):
        """A bucket that loses :public keeps the public prefixes and the Deny that its owner has given it."""
        self.start(self.FIRST)
        self.do(self.fs.users.set_public("media/logos/", Right.READ))
        self.assertEqual(self.start(self.SECOND)[1], {"media/logos/"})

        self.start(self.FIRST)
        statements = [
            {"Effect": effect, "Principal": "*", "Action": action, "Resource": f"arn:aws:s3:::media/{names}"}
            for effect, action, names in (
                ("Allow", "s3:GetObject", "*"),
                ("Allow", "s3:GetObject", "logos/*"),
                ("Deny", "s3:DeleteObject", "*"),
            )
        ]
        policy = exact_public(json.dumps({"Version": "2012-10-17", "Statement": statements}).encode(), "media")
        self.do(self.fs.users.set_public_policy("media/", policy))
        self.assertEqual(self.start(self.SECOND)[1], {"media/logos/"})
        kept = self.do(self.fs.folders.info("media/")).settings.public.policy
        self.assertEqual((kept.denials, kept.binds_keys), (policy.denials, True))

    @slow
    def test_restored_key(self):
        """A restore leaves out the key that the next start would revoke, and says so.  It brings back the key of the
        variables if the cluster has none.
        """
        info = KeyInfo(1 << 40, 0, 0, access_key="minioadmin", terms=KeyTerms(origin=f"{ENVIRONMENT_MARK}burnt"))
        account = SavedAccount(ADMIN, UserTerms(), (SavedKey(info, bytes(32), b"minioadmin", None),))
        saved = SavedUsers(accounts=(account,), groups=(), policies=(), providers=(), targets=())
        warnings = []
        restore = UserRestore(self.fs, saved, SimpleNamespace(warn=lambda message, hint: warnings.append(message)))
        self.assertEqual(len(self.do(lacking_keys(self.fs, saved))), 1)

        self.start(self.SECOND)
        self.do(restore.bring_users())
        self.assertEqual((self.start({})[0], self.do(lacking_keys(self.fs, saved))), ({"owner"}, []))
        self.assertIn("minioadmin is not restored", *warnings)

        self.do(self.fs.users.revoke("admin", *(key.number for key in self.do(self.fs.users.get("admin")).keys)))
        self.do(restore.bring_users())
        self.assertEqual(self.start({})[0], {"minioadmin"})

    @slow
    def test_other_machine(self):
        """What another machine's variables name stays, until that machine has left the cluster."""
        self.start(self.FIRST, "b", ["a"])
        self.assertEqual(self.start(self.SECOND, "a", ["b"]), ({"minioadmin", "owner"}, {"media/"}, {"app"}))
        self.assertEqual(self.start(self.SECOND, "a"), ({"owner"}, set(), set()))


class SecretFileTests(SynchronousTestCase):
    def test_saved_by_an_editor(self):
        """A byte-order mark, UTF-16 or trailing spaces do not change the secret."""
        path = Path(self.mktemp())
        for encoding in ("utf-8", "utf-8-sig", "utf-16"):
            path.write_bytes("first secret  \r\n".encode(encoding))
            first = from_environment({"DFS_ACCESS_KEY": "first-key", "DFS_SECRET_KEY_FILE": str(path)})
            self.assertEqual(first.keys, ("first-key", "first secret"))


def with_minio(environment):
    return from_environment(environment, minio.read_variables(environment))


class EnvFileTests(SynchronousTestCase):
    def file(self, content):
        path = Path(self.mktemp()).resolve()
        path.write_bytes(content)
        return {minio.ENV_FILE: str(path)}

    def test_wins(self):
        """Its lines are read as MinIO reads them, and win over the environment and over the files of keys."""
        lines = b'# MinIO\r\n\r\nMINIO_ROOT_USER=filed\r\n export MINIO_ROOT_PASSWORD="a=b #cdefg"\nDFS_BUCKETS=box'
        given = self.file(lines) | {minio.USER: "plain", f"{minio.PASSWORD}_FILE": "/dev/null", minio.BUCKETS: "media"}
        first = with_minio(given)
        self.assertEqual((first.keys, first.buckets, first.new_buckets), (("filed", "a=b #cdefg"), {}, {"media": 0}))
        self.assertTrue(minio.notes(minio.read_variables(given), first.variables)[1].endswith("not used: DFS_BUCKETS"))

    def test_missing(self):
        """MinIO starts without it too.  It is named as not used."""
        variables = minio.read_variables({minio.ENV_FILE: self.mktemp()})
        self.assertIn(f"not used: {minio.ENV_FILE}", *minio.notes(variables, ()))

    def test_refusals(self):
        """Each names the variable, and shows nothing of the file."""
        contents = b"SECRET", b"A=SECRET\0", b"A=SECRET\xff", b"A=SECRET\n" * 10_000
        for given in *map(self.file, contents), {minio.ENV_FILE: "."}:
            refusal = str(self.assertRaises(UsageError, minio.read_variables, given))
            self.assertIn(minio.ENV_FILE, refusal)
            self.assertNotIn("SECRET", refusal)

    def test_flags(self):
        """Those that stand for flags come from the file too, lose their spaces, and are refused by their names."""
        given = self.file(b"MINIO_SERVER_URL='https://s3.example.org '") | {"MINIO_PROMETHEUS_AUTH_TYPE": "public "}
        self.patch(os, "environ", given)
        options = parse(["serve", "/disk"])
        self.assertEqual((options.external_url, options.minio_metrics), ("https://s3.example.org", "public"))
        os.environ.update(self.file(b"MINIO_SERVER_URL=s3.example.org"))
        self.assertIn("MINIO_SERVER_URL", str(self.assertRaises(UsageError, parse, ["serve", "/disk"])))


class MinioTests(SynchronousTestCase):
    ROOT = {minio.USER: "root", minio.PASSWORD: "root secret"}

    def test_pasted(self):
        """Spaces and line ends around the root keys are dropped."""
        given = {name: f"\ufeff{value} \r\n" for name, value in self.ROOT.items()}
        self.assertEqual(with_minio(given).keys, ("root", "root secret"))

    def test_ours_win(self):
        """MinIO's are then named as not used, and are not checked."""
        given = {"DFS_ACCESS_KEY": "ours", "DFS_SECRET_KEY": "our secret", "DFS_BUCKETS": "box", minio.BUCKETS: "?"}
        first = with_minio(given | self.ROOT)
        self.assertEqual((first.keys, first.new_buckets), (("ours", "our secret"), {}))
        (note,) = minio.notes(minio.read_variables(given | self.ROOT), first.variables)
        self.assertTrue(note.endswith(f"not used: {minio.BUCKETS}, {minio.PASSWORD}, {minio.USER}"))
        self.assertFalse(from_environment(self.ROOT))

    def test_webhooks(self):
        """Those that are enabled become targets.  A bad one is refused without showing its URL."""
        given = {"ENABLE": "on", "ENDPOINT": "http://a/", "ENABLE_OFF": "off", "ENDPOINT_OFF": "http://c/"}
        given |= {"ENABLE_MY_APP": "on", "ENDPOINT_MY_APP": "http://b/", "AUTH_TOKEN_MY_APP": "t", "QUEUE_DIR": "/q"}
        given = {minio.WEBHOOK + name: value for name, value in given.items()}
        first = with_minio(given)
        found = [(each.name, each.text, each.token) for each in first.webhooks]
        self.assertEqual(found, [("_", "http://a/", b""), ("MY_APP", "http://b/", b"t")])
        self.assertEqual(len(first.variables), 5)
        bad = given | {f"{minio.WEBHOOK}ENDPOINT": "me:SECRET@a"}
        self.assertNotIn("SECRET", str(self.assertRaises(UsageError, with_minio, bad)))

    def test_older_names(self):
        """MinIO still obeys them, where the newer ones are not set."""
        older = {minio.OLDER_USER: "older", minio.OLDER_PASSWORD: "older secret"}
        self.assertEqual(with_minio(older).keys, ("older", "older secret"))
        self.assertEqual(with_minio(older | self.ROOT).keys, ("root", "root secret"))

    def test_files(self):
        """A Docker secret wins over the plain variable, and a missing one yields to it."""
        (folder := Path(self.mktemp())).mkdir()
        self.patch(minio, "SECRETS", str(folder))
        (folder / "secret_key").write_text("from a file\r\n", "utf-16")
        files = {f"{minio.USER}_FILE": "access_key", f"{minio.PASSWORD}_FILE": "secret_key"}
        self.assertEqual(with_minio(self.ROOT | files).keys, ("root", "from a file"))
        self.assertIn("USER_FILE", str(self.assertRaises(UsageError, with_minio, files)))

    def test_secret_out_of_reach(self):
        """A Docker secret that cannot be looked at does not yield to the plain variable, which may be a default."""
        (loop := Path(self.mktemp())).symlink_to(loop.name)  # root would get past a mode
        self.patch(minio, "SECRETS", str(loop))
        error = self.assertRaises(UsageError, with_minio, self.ROOT | {f"{minio.PASSWORD}_FILE": "secret_key"})
        self.assertIn("cannot read MINIO_ROOT_PASSWORD_FILE", str(error))

    def test_refusals(self):
        """Each names its variable."""
        for name, value in (
            (minio.PASSWORD, "short"),
            (minio.USER, ""),
            (minio.BUCKETS, "box:read"),
            (f"{minio.WEBHOOK}ENABLE", "yes"),
            ("DFS_ACCESS_KEY", "half"),
        ):
            self.assertIn(name, str(self.assertRaises(UsageError, with_minio, self.ROOT | {name: value})))

    def test_narrower_cors(self):
        """Buckets are not opened to every site if MinIO's were not."""
        self.assertEqual(with_minio({minio.BUCKETS: "box", minio.ORIGINS: "https://a.test"}).cors, ())
