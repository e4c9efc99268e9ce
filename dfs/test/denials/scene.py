"""The buckets that a request finds, and the front ends through which one user sends it."""

import json
import os
import stat
from collections import namedtuple
from functools import cached_property
from urllib.parse import urlencode

from botocore import xform_name

from dfs.client import Properties, Source
from dfs.client.errors import PermissionDenied
from dfs.client.s3_formats.cors import OPEN_CORS, with_cors
from dfs.client.s3_formats.s3_metadata import WEBSITE_INDEX, with_tags
from dfs.gateway.test.test_links_and_forms import FORM_TYPE, form_body
from dfs.mount.files import Files
from dfs.mount.inodes import Inodes
from dfs.mount.namespace import Namespace
from dfs.mount.sending import WriteOptions
from dfs.protocol.messages import Right
from dfs.protocol.messages.history import Retention
from dfs.protocol.messages.public import PublicBlock
from dfs.protocol.values import Lock, LockMode

DAY_MS = 86_400_000
TAGGED = with_tags(Properties(), [("k", "v")])
SETTINGS = with_cors(TAGGED, OPEN_CORS).changed({WEBSITE_INDEX: "index.html"})

Deleted = namedtuple("Deleted", "name file_id before after")


class Scene:
    """Buckets and files.  An admin makes each when it is first named, so that a request pays only for what it uses.

    :ivar new: the folder of a bucket that does not exist.
    """

    def __init__(self, case, number):
        self._do = case.do
        self._fs = case.fs
        self._prefix = f"s{number:03}-"
        self.new = f"{self._prefix}new/"
        self.retention = Retention(LockMode.GOVERNANCE, int(1000 * case.meta.wall_time()) + DAY_MS)

    def _folder(self, name):
        self._do(self._fs.folders.make(name))
        return name

    @cached_property
    def empty(self):
        return self._folder(f"{self._prefix}empty/")

    @cached_property
    def marker_id(self):
        return self._do(self._fs.stat(self.empty)).file_id

    @cached_property
    def plain(self):
        """A bucket without versions, with the properties SETTINGS."""
        folder = self._folder(f"{self._prefix}plain/")
        self._do(self._fs.folders.set_properties(folder, SETTINGS, Properties()))
        return folder

    @cached_property
    def public(self):
        """A bucket with a public prefix, a public access block that blocks nothing, and a feed."""
        folder = self._folder(f"{self._prefix}public/")
        self._do(self._fs.users.set_public(f"{folder}open/", Right.READ))
        self._do(self._fs.users.set_public_block(folder, PublicBlock.IS_SET))
        self._do(self._fs.history.configure(folder, feed=True))
        return folder

    @cached_property
    def target(self):
        """A name that is free."""
        return f"{self.plain}target"

    @cached_property
    def folder(self):
        """The folder of ``file``."""
        folder = self._folder(f"{self.plain}in/")
        self._do(self._fs.upload(b"bytes", f"{folder}file", properties=TAGGED))
        return folder

    @cached_property
    def file(self):
        return f"{self.folder}file"

    @cached_property
    def info(self):
        return self._do(self._fs.stat(self.file))

    @cached_property
    def settings(self):
        """The marker of a subfolder, with the properties of a bucket."""
        name = f"{self.plain}settings/"
        self._do(self._fs.upload(b"", name, properties=SETTINGS))
        return name

    @cached_property
    def gone(self):
        """A file in the trash, with the moments before and after its delete."""
        name = f"{self.plain}gone"
        file_id = self._do(self._fs.upload(b"", name, properties=SETTINGS)).file_id
        before = self._do(self._fs.history.moment(name))
        self._do(self._fs.delete(name))
        return Deleted(name, file_id, before, self._do(self._fs.history.moment(name)))

    @cached_property
    def upload(self):
        """An open upload to ``target``."""
        return self._do(self._fs.multipart.begin(self.target))

    @cached_property
    def part(self):
        return self._do(self._fs.multipart.copy_part(self.upload, 1, Source(self.file)))

    @cached_property
    def locked(self):
        """A bucket with object lock."""
        folder = self._folder(f"{self._prefix}locked/")
        self._do(self._fs.versions.enable(folder))
        self._do(self._fs.versions.set_locking(folder))
        return folder

    @cached_property
    def versioned(self):
        """A name with two versions.  The newer one is retained."""
        name = f"{self.locked}file"
        for lock in None, Lock(LockMode.GOVERNANCE, self.retention.until_ms):
            self._do(self._fs.upload(b"", name, replace=True, properties=TAGGED, lock=lock))
        return name

    @cached_property
    def versions(self):
        """The ids of those versions, newest first."""
        return [each.version_id for each in self._do(self._fs.versions.list(self.versioned))]

    def state(self):
        """Make all of the scene, and return all that a request could change in it."""
        for name, member in vars(Scene).items():
            if isinstance(member, cached_property):
                getattr(self, name)
        fs = self._fs
        listings = fs.versions.list(self._prefix), fs.multipart.list(self._prefix), fs.multipart.parts(self.upload)
        found = [*map(self._do, listings), [each.info for each in self._do(fs.trash(self._prefix))]]
        buckets = self.plain, self.public, self.locked, self.empty
        found += [self._do(fs.folders.info(each)).settings for each in buckets]
        return [*found, self._do(fs.folders.expiry(self.plain)), self._do(fs.notify.rules(self.plain))]


class FrontEnds:
    """One user's ways into the cluster.  Each raises PermissionDenied or PermissionError for a refusal."""

    def __init__(self, case, login):
        self._case = case
        self._keys = login.access_key_id, login.secret_access_key
        self._boto = case.boto(self._keys)
        self._console = case.console(self._keys)
        self.name = login.user
        self.fs = case.direct(login)

    def s3(self, operation, name, **arguments):
        """Send an operation of S3 for a file or a bucket's folder."""
        bucket, _, key = name.partition("/")
        if operation == "PostObject":
            fields = self._boto.generate_presigned_post(bucket, key)["fields"]
            body = form_body(fields, b"x", "x")
            self._checked(self._case.ask("POST", f"/{bucket}", body, {"Content-Type": FORM_TYPE}))
        elif operation == "ListenBucketNotification":
            self._listen(bucket)
        else:
            self._with_boto(operation, bucket, key, arguments)

    def _with_boto(self, operation, bucket, key, arguments):
        """A setting that is missing, or that dfs does not support, is no refusal."""
        method = getattr(self._boto, xform_name(operation))
        try:
            answer = method(Bucket=bucket, **({"Key": key} if key else {}), **arguments)
            errors = answer.get("Errors", [])  # of DeleteObjects
        except self._boto.exceptions.ClientError as error:
            errors = [error.response["Error"]]
        code = errors[0]["Code"] if errors else ""
        if code in ("AccessDenied", "403"):
            raise PermissionDenied(code)
        assert not code or code.startswith("NoSuch") or code.endswith(("NotFoundError", "NotImplemented")), errors

    def _listen(self, bucket):
        path = f"/{bucket}?events=s3%3AObjectCreated%3A%2A"
        socket = self._case.begin("GET", path, headers=self._case.signed("GET", path, keys=self._keys))
        self._case.do(self._case.cluster.until(socket.value, 10, "an answer"))
        if socket.value().startswith(b"HTTP/1.1 200"):
            return socket.protocol.connectionLost()
        return self._checked(self._case.answer(socket))

    def console(self, route, **arguments):
        if route.startswith("POST"):
            answer = self._console(route, arguments | {"confirmed": True})
        else:
            answer = self._console(f"{route}?{urlencode(arguments)}", {"the": "body"} if route == "PUT file" else None)
        self._checked(answer)
        if route == "POST undo" and json.loads(answer.content)["failed"]:
            raise PermissionDenied(answer.content.decode())

    def _checked(self, answer):
        if answer.status == 403:
            raise PermissionDenied(answer.content.decode())
        assert answer.status < 300, answer.content

    async def read_by_id(self, info):
        """Read a file without naming it."""
        return await (await self.fs.reopen((info, 1, None, 0))).read()

    @property
    def mount(self):
        """A new mount of the whole cluster."""
        return Mount(self.fs, self._case.laptop.runtime, self._case.copies)


class Mount:
    """The calls that the kernel makes of a mount, without the kernel."""

    def __init__(self, fs, runtime, copies):
        self._inodes = Inodes(runtime.reactor, "")
        self._files = Files(fs, runtime.threads, self._inodes, WriteOptions(copies, None, None), lambda warning: None)
        self._names = Namespace(fs, self._inodes, self._files)

    async def _inode(self, name):
        inode = self._inodes.root
        for part in filter(None, name.split("/")):
            inode = await self._names.lookup.look_up(inode, part, False)
        return inode

    async def _place(self, name):
        """The inode of a name's folder, and the last part of the name."""
        folder, _, part = name.removesuffix("/").rpartition("/")
        return await self._inode(folder), part

    async def list(self, folder):
        return await self._names.lookup.listing(await self._inode(folder)).names(0, 10)

    async def read(self, name):
        handle = await self._files.open(await self._inode(name), os.O_RDONLY)
        return await self._files.read(handle, 0, 5)

    async def make(self, name):
        kind = stat.S_IFDIR if name.endswith("/") else stat.S_IFREG
        await self._names.make(*await self._place(name), kind | 0o755, (0, 0), {})

    async def truncate(self, name):
        await self._names.truncate(await self._inode(name), 0)

    async def chmod(self, name):
        await self._names.set_attributes(await self._inode(name), stat.S_IFREG | 0o600, None, None, None)

    async def remove(self, name):
        remove = self._names.remove_folder if name.endswith("/") else self._names.unlink
        await remove(*await self._place(name))

    async def rename(self, name, target):
        folder, part = await self._place(name)
        await self._names.lookup.look_up(folder, part, False)
        await self._names.rename(folder, part, *await self._place(target), True)
