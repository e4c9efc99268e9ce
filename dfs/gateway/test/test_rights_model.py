"""Who can list and read what, now and in the past, by every front end and beside a model."""

import contextlib
import json
import os
from itertools import product
from random import Random
from types import SimpleNamespace
from urllib.parse import urlencode

from botocore.exceptions import ClientError

from dfs.client.errors import FileNotFound, PermissionDenied
from dfs.client.past.history import view_of
from dfs.gateway.test.attempts import policy
from dfs.gateway.test.test_rights import RightsCase
from dfs.mount.files import Files
from dfs.mount.inodes import Inodes
from dfs.mount.namespace import Namespace
from dfs.mount.sending import WriteOptions
from dfs.protocol import messages as m
from dfs.test.marks import slow

BUCKETS = ("box/", "kept/")  # the second has S3 versions
FOLDERS = [bucket + folder for bucket, folder in product(BUCKETS, ("a/", "a/in/", "b/"))]
NAMES = [folder + "x" for folder in FOLDERS]
USERS = ("ann", "ben", "cleo")  # by rules; by the policy of a group; by rules beside dfs:GetHistory
READ, ALL = "read,list", "all"
HISTORY = {"Effect": "Allow", "Action": "dfs:GetHistory", "Resource": "*"}
STEPS = 45


class Model:
    """The files, the rights and the public folders.  Time is the number of the step."""

    def __init__(self):
        self.now = 0
        self.files = []
        self.rules = {user: {} for user in USERS}
        self.is_member = True
        self.began = {}  # by user and name: since when the user has had all rights
        self.public = set()

    def rights(self, user, name):
        rules = {} if user == "ben" and not self.is_member else self.rules[user]
        return {rights for prefix, rights in rules.items() if name.startswith(prefix)}

    def end_step(self):
        held = [each for each in product(USERS, NAMES) if ALL in self.rights(*each)]
        self.began = {each: self.began.get(each, self.now) for each in held}
        self.now += 1

    def file_at(self, name, time):
        return next((it for it in self.files if it.name == name and it.since <= time < (it.until or time + 1)), None)

    def remove(self, name, is_moved=False):
        if file := self.file_at(name, self.now):
            file.until, file.is_moved = self.now, is_moved
        return file

    def store(self, name, content):
        self.remove(name)
        self.files.append(SimpleNamespace(name=name, content=content, since=self.now, until=None, is_moved=False))

    def end_folder(self, folder):
        self.public = {each for each in self.public if not each.startswith(folder)}

    def reaches(self, user, name, time):
        if user == "cleo":
            return bool(self.rights(user, name))
        return self.began.get((user, name), time + 1) <= time

    def present(self, user, name):
        """The content that the user gets now, or None.  The user None has no key."""
        file = self.file_at(name, self.now)
        may_read = self.rights(user, name) if user else name.startswith(tuple(self.public))
        return file.content if file and may_read else None

    def at(self, user, name, time):
        file = self.file_at(name, time)
        return file.content if file and self.reaches(user, name, time) else None

    def former(self, user, name):
        return [it for it in self.files if it.name == name and it.until and self.reaches(user, name, it.until)]


class Owner:
    """Draws what an admin does, and does it to the cluster and to the model."""

    def __init__(self, case, seed):
        self.case, self.draw, self.model = case, Random(seed), Model()
        self.fs, self.do = case.fs, case.do
        self.snapshots = []  # bucket, label, time

    def step(self):
        acts = [self.store] * 4 + [self.grant] * 4 + [self.delete, self.move, self.snapshot] * 2
        self.draw.choice([*acts, self.join, self.publish, self.publish, self.delete_folder, self.move_folder])()
        self.model.end_step()

    def store(self):
        for name in self.draw.sample(NAMES, 3):
            content = f"{name} of step {self.model.now}".encode()
            self.do(self.fs.upload(content, name, replace=True))
            self.model.store(name, content)

    def grant(self):
        user = self.draw.choice(USERS)
        rules = self.model.rules[user]
        rules[self.draw.choice([*BUCKETS * 2, *FOLDERS])] = self.draw.choice((READ, ALL, ALL))
        if self.draw.random() < 0.3:
            del rules[self.draw.choice([*rules])]
        allow = [f"{prefix}:{rights}" for prefix, rights in rules.items()]
        self.do(self.fs.users.set_policy("team", allow) if user == "ben" else self.fs.users.change(user, allow))

    def join(self):
        self.model.is_member ^= True
        self.do(self.fs.users.change_group("team", **{"add" if self.model.is_member else "drop": "ben"}))

    def delete(self):
        if file := self.model.remove(self.draw.choice(NAMES)):
            self.do(self.fs.delete(file.name))

    def move(self):
        name, target = self.draw.sample(NAMES, 2)
        if file := self.model.remove(name, is_moved=True):
            self.do(self.fs.rename(name, target, replace=True))
            self.model.store(target, file.content)

    def snapshot(self):
        for bucket in BUCKETS:
            self.do(self.fs.history.create_snapshot(bucket, label := f"step-{self.model.now}"))
            self.snapshots.append((bucket, label, self.model.now))

    def publish(self):
        folder = self.draw.choice(FOLDERS)
        self.do(self.fs.users.set_public(folder, m.Right.READ))
        self.model.public.add(folder)

    def delete_folder(self):
        folder = self.draw.choice(sorted(self.model.public) or FOLDERS)
        for info in self.do(self.fs.list(folder))[::-1]:
            self.do(self.fs.delete(info.name))
            self.model.remove(info.name)
        self.model.end_folder(folder)

    def move_folder(self):
        folder, target = self.draw.sample([each for each in FOLDERS if not each.endswith("a/")], 2)
        if self.do(self.fs.list(folder)):
            self.do(self.fs.folders.rename(folder, target, replace=True))
            if file := self.model.remove(folder + "x", is_moved=True):
                self.model.store(target + "x", file.content)
            self.model.end_folder(folder)


class Visitor:
    """One user's front ends.  What is refused or not found gives None."""

    def __init__(self, case, login):
        keys = login.access_key_id, login.secret_access_key
        self.do, self.fs, self.s3, self.call = case.do, case.direct(login), case.boto(keys), case.console(keys)
        self.fail = case.fail

    def python(self, call):
        with contextlib.suppress(PermissionDenied, FileNotFound):
            return self.do(call)

    def listed(self, fs, prefix):
        return [each.name for each in self.python(fs.list(prefix)) or () if each.name in NAMES]

    def by_s3(self, method, name, field="Key", **more):
        bucket, _, key = name.partition("/")
        try:
            return getattr(self.s3, method)(Bucket=bucket, **{field: key}, **more)
        except ClientError as error:
            assert error.response["ResponseMetadata"]["HTTPStatusCode"] in (403, 404), error
            return {}

    def object(self, name, **more):
        answer = self.by_s3("get_object", name, **more)
        return answer["Body"].read() if answer else None

    def console(self, route, **query):
        answer = self.call(f"GET {route}?{urlencode(query)}")
        assert answer.status in (200, 403, 404), answer.content
        return answer.content if answer.status == 200 else None

    def in_snapshot(self, name, label):
        """Read a name through ``.snapshot`` of a new mount of its folder."""
        inodes = Inodes(self.fs._context.runtime.reactor, name.removesuffix("x"))
        files = Files(self.fs, None, inodes, WriteOptions("/unused", None, None), self.fail)
        namespace, inode = Namespace(self.fs, inodes, files), inodes.root
        with contextlib.suppress(PermissionError, FileNotFoundError, PermissionDenied):
            for part in ".snapshot", label, "x":
                inode = self.do(namespace.lookup.look_up(inode, part, False))
            return self.do(files.read(self.do(files.open(inode, os.O_RDONLY)), 0, 100))


@slow
class ModelTests(RightsCase):
    def setUp(self):
        super().setUp()
        self.do(self.fs.delete("box/a"))
        self.s3.create_bucket(Bucket="kept")
        self.s3.put_bucket_versioning(Bucket="kept", VersioningConfiguration={"Status": "Enabled"})
        self.do(self.users.set_policy("team", []))
        self.do(self.users.set_policy("history", policy(HISTORY).encode()))
        logins = {user: self.do(self.users.add(user, policies=["history"] * (user == "cleo"))) for user in USERS}
        self.do(self.users.change_group("team", add="ben", attach="team", create=True))
        self.visitors = {user: Visitor(self, login) for user, login in logins.items()}

    def play(self, seed):
        owner = Owner(self, seed)
        self.model, draw = owner.model, owner.draw
        for _ in range(STEPS):
            owner.step()
            for name in NAMES:
                answer = self.ask("GET", f"/{name}")
                found = answer.content if answer.status == 200 else None
                self.assertEqual(found, self.model.present(None, name), f"a guest, in step {self.model.now}")

            user, name = draw.choice(USERS), draw.choice(NAMES)
            self.check_present(user, name)
            self.check_former(user, name)
            if snapshots := [each for each in owner.snapshots if name.startswith(each[0])]:
                self.check_moment(user, name, *draw.choice(snapshots))

    def check_present(self, user, name):
        visitor, content = self.visitors[user], self.model.present(user, name)
        self.assertEqual(visitor.listed(visitor.fs, ""), sorted(it for it in NAMES if self.model.present(user, it)))
        self.assertEqual(visitor.python(visitor.fs.read(name)), content)
        listed = visitor.by_s3("list_objects_v2", name, "Prefix").get("Contents", ())
        self.assertEqual(len(listed), bool(content))

        through_gateway = content or self.model.present(None, name)
        self.assertEqual([visitor.object(name), visitor.console("file", name=name)], [through_gateway] * 2)

    def check_former(self, user, name):
        visitor, former = self.visitors[user], self.model.former(user, name)
        has_present = bool(self.model.present(user, name))
        self.assertEqual(len(visitor.python(visitor.fs.history.former(name)) or ()), len(former), (user, name))
        shown = json.loads(visitor.console("versions", name=name) or "{}").get("versions", ())
        self.assertEqual(sum(each.get("size") is not None for each in shown), len(former) + has_present)

        # The trash has what was deleted or replaced outside the bucket with versions.
        trashed = sorted(it.name for each in NAMES[:3] for it in self.model.former(user, each) if not it.is_moved)
        for order in m.TrashOrder:
            listed = visitor.python(visitor.fs.trash("box/", order)) or ()
            self.assertEqual(sorted(it.info.name for it in listed if it.info.name in NAMES), trashed)
        rows = json.loads(visitor.console("deleted", search="box/") or "{}").get("entries", ())
        self.assertLessEqual({row["name"] for row in rows} & {*NAMES}, {*trashed})

        # An admin's list has the ids and the versions of all, which a user could guess.
        everything = [it for it in self.model.files if it.name == name and it.until]
        for file, kept in zip(everything, self.do(self.fs.history.former(name)), strict=True):
            content = file.content if file in former else None
            found = visitor.python(visitor.fs._context.ask(m.ListChunks(kept.info.file_id, 0, 1), m.ChunkPage))
            self.assertEqual(bool(found), bool(content))
            if name.startswith("kept/"):
                version = visitor.fs.at_version(kept.info.version_id)
                self.assertEqual(visitor.python(version.read(name)), content)
                self.assertEqual(visitor.object(name, VersionId=self.s3_version(name, file)), content)
        if name.startswith("kept/"):
            versions = visitor.by_s3("list_object_versions", name, "Prefix").get("Versions", ())
            self.assertEqual(len(versions), len(former) + has_present)

    def s3_version(self, name, file):
        newest_first = self.s3.list_object_versions(Bucket="kept", Prefix=name.removeprefix("kept/"))["Versions"]
        return newest_first[::-1][[it for it in self.model.files if it.name == name].index(file)]["VersionId"]

    def check_moment(self, user, name, bucket, label, time):
        visitor, content = self.visitors[user], self.model.at(user, name, time)
        moment = self.do(self.fs.history.moment(bucket, label))
        then = visitor.fs.at(moment)
        self.assertEqual(visitor.python(then.read(name)), content, (user, name, label))
        self.assertEqual(visitor.console("file", name=name, moment=view_of(moment).stamp), content)
        self.assertEqual(visitor.in_snapshot(name, label), content)
        self.assertEqual(visitor.listed(then, name), [name] * bool(content))

        # A wider listing may be refused, but shows only what the user could read when it lost its name, or can now.
        for each in visitor.listed(then, bucket):
            file = self.model.file_at(each, time)
            self.assertIn(file, [*self.model.former(user, each), self.model.file_at(each, self.model.now)])
            self.assertTrue(self.model.rights(user, each))

    def test_seed_1(self):
        """After each of a seed's steps, users and guests see what the model allows, and no more."""
        self.play(1)

    def test_seed_2(self):
        """The same with other steps."""
        self.play(2)

    def test_seed_3(self):
        """The same with other steps."""
        self.play(3)
