"""The listings, reads, copies and deletes of each front end.

A method is an operation if it has a mark.  The mark names the shapes with which its request or its answer grows.  With
any other shape its cost must stay as it is.
"""

import io
import json
import os
from concurrent.futures import Future
from contextlib import redirect_stderr, redirect_stdout
from functools import partial
from struct import unpack_from
from types import SimpleNamespace
from urllib.parse import quote, urlencode

from attrs import frozen
from twisted.internet.defer import Deferred

from dfs.cli.main import call
from dfs.cli.mirror import clusters
from dfs.cli.output import Bar
from dfs.cli.parse import parse
from dfs.client import blocking
from dfs.client.api import ClientOptions, connect
from dfs.client.blocking import BlockingClient
from dfs.fsspec import file_system
from dfs.mount.files import Files
from dfs.mount.inodes import Inodes
from dfs.mount.namespace import Namespace
from dfs.mount.operations import Operations, Request
from dfs.mount.sending import WriteOptions
from dfs.runtime.options import SHARED
from dfs.runtime.settings import resolve
from dfs.test.proportion.costs import Growth
from dfs.test.proportion.shapes import FOLDER, Buckets, Deep, Flat, Nested, Pieces, Versions

PAGE = 5  # entries of a listing that is shorter than each shape
COPY = "box/copy"
COPIES = "box/copies/"


@frozen
class Mark:
    """``is_read`` is false for a change.  Its memory is not counted, because the simulated disks are memory too."""

    is_read: bool
    one_page: tuple[type, ...] = ()
    linear: tuple[type, ...] = ()

    def __call__(self, method):
        method.mark = self
        return method

    def growth(self, shape):
        if isinstance(shape, self.linear):
            return Growth.LINEAR
        return Growth.ONE_PAGE if isinstance(shape, self.one_page) else Growth.NONE


reads = partial(Mark, True)
changes = partial(Mark, False)


class FrontEnd:
    """The operations run in the order in which they are written.  Together they leave the files as they were."""

    def __init__(self, test, shape):
        self.test = test
        self.shape = shape
        self.fs = test.fs
        self.do = test.cluster.run

    def operations(self):
        """Each operation's name, method and mark."""
        members = vars(type(self)).items()
        return [(name, getattr(self, name), each.mark) for name, each in members if hasattr(each, "mark")]

    async def listed(self, entries):
        return [each async for each in entries]

    def succeeded(self, ended):
        self.test.assertIsNone(ended.error)


class Python(FrontEnd):
    """The calls that the commands make too."""

    @reads()
    def page(self):
        self.do(self.fs.folders.page(FOLDER, limit=PAGE))

    @reads(one_page=(Flat, Nested))
    def level(self):
        self.do(self.listed(self.fs.level(FOLDER)))

    @reads(one_page=(Flat, Nested, Deep))
    def list(self):
        self.do(self.listed(self.fs.list(FOLDER)))

    @reads(one_page=(Buckets,))
    def usage(self):
        self.do(self.listed(self.fs.folders.usage()))

    @reads()
    def newest_versions(self):
        self.do(self.fs.history.versions(self.shape.sample, limit=PAGE))

    @reads(linear=(Pieces,))
    def read(self):
        self.do(self.fs.read(self.shape.sample))

    @reads(linear=(Deep,))
    def plan_sync(self):
        self.do(self.fs.sync(f"dfs:{FOLDER}0", self.test.mktemp(), dry_run=True))

    @changes(linear=(Flat, Nested, Pieces))
    def copy_folder(self):
        self.do(self.fs.trees.rename(FOLDER, COPIES, self.succeeded, keep=True))

    @changes(linear=(Flat, Nested, Pieces))
    def delete_folder(self):
        self.do(self.fs.trees.delete(COPIES, self.succeeded))


class S3(FrontEnd):
    def ask(self, method, name, query="", headers=()):
        path = "/" + quote(name) + (query and f"?{query}")
        answer = self.test.ask(method, path, b"", self.test.signed(method, path, headers))
        self.test.assertLess(answer.status, 300, answer.content[:300])

    @reads(one_page=(Buckets,))
    def list_buckets(self):
        self.ask("GET", "")

    @reads()
    def first_buckets(self):
        self.ask("GET", "", f"max-buckets={PAGE}")

    @reads(one_page=(Deep,))
    def first_objects(self):
        self.ask("GET", "box", f"list-type=2&max-keys={PAGE}")

    @reads()
    def first_folders(self):
        self.ask("GET", "box", f"delimiter=%2F&list-type=2&max-keys={PAGE}&prefix=shape%2F")

    @reads(one_page=(Deep,))
    def first_versions(self):
        self.ask("GET", "box", f"max-keys={PAGE}&versions=")

    @reads()
    def head(self):
        self.ask("HEAD", self.shape.sample)

    @reads(linear=(Pieces,))
    def get(self):
        self.ask("GET", self.shape.sample)

    @changes(linear=(Pieces,))
    def copy(self):
        self.ask("PUT", COPY, headers={"x-amz-copy-source": quote(self.shape.sample)})

    @changes(linear=(Pieces,))
    def delete(self):
        self.ask("DELETE", COPY)


class Console(FrontEnd):
    def __init__(self, test, shape):
        super().__init__(test, shape)
        self.console = test.console(test.keys)

    def get(self, route, **query):
        answer = self.console(f"GET {route}?{urlencode(query)}")
        self.test.assertEqual(answer.status, 200, answer.content[:300])

    @reads(one_page=(Buckets,))
    def buckets(self):
        self.get("files", folder="", deep="", after="", moment="")

    @reads(one_page=(Flat, Nested))
    def folder(self):
        self.get("files", folder=FOLDER, deep="", after="", moment="")

    @reads(one_page=(Pieces,))
    def details(self):
        self.get("details", name=self.shape.sample, moment="")

    @reads()
    def versions(self):
        self.get("versions", name=self.shape.sample)

    @reads(linear=(Flat, Nested, Deep, Pieces))
    def zip(self):
        self.get("zip", folder=FOLDER, names=json.dumps([""]))

    @changes(linear=(Pieces,))
    def delete(self):
        info = self.do(self.fs.copy(self.shape.sample, COPY))
        answer = self.console("POST delete", {"files": [{"name": COPY, "version": str(info.file_id)}]})
        self.test.assertLess(answer.status, 300, answer.content)


class Fsspec(FrontEnd):
    """Its blocking client runs each call on the simulated cluster, in the place of the reactor's thread."""

    def __init__(self, test, shape):
        super().__init__(test, shape)
        client = BlockingClient(SimpleNamespace(begin=self._begin))
        test.patch(file_system, "_client", lambda *_: client)
        test.patch(blocking, "reactor_thread", lambda: self.fs._context.runtime)
        self.files = file_system.DfsFileSystem("127.0.0.1:1", skip_instance_cache=True)  # never connected to

    def _begin(self, work):
        future = Future()
        future.set_result(self.do(work(self.fs)))
        return future

    @reads()
    def info(self):
        self.files.info(FOLDER)
        self.files.info(self.shape.sample)

    @reads()
    def exists(self):
        self.test.assertEqual((self.files.exists("box"), self.files.exists(f"{FOLDER}absent")), (True, False))

    @reads(one_page=(Flat, Nested))
    def ls(self):
        self.files.ls(FOLDER)

    @reads(one_page=(Flat, Nested, Deep))
    def find(self):
        self.files.find(FOLDER)

    @reads(linear=(Pieces,))
    def cat(self):
        self.files.cat_file(self.shape.sample)

    @changes(linear=(Pieces,))
    def copy(self):
        self.files.cp_file(self.shape.sample, COPY)

    @changes(linear=(Pieces,))
    def rm(self):
        self.files.rm(COPY)


class Mount(FrontEnd):
    """The handlers of the kernel's requests.  Each operation has a new mount, which has nothing cached."""

    def mount(self, folder):
        runtime = self.fs._context.runtime
        inodes = Inodes(runtime.reactor, folder)
        files = Files(self.fs, runtime.threads, inodes, WriteOptions("/unused", None, None), self.test.fail)
        return Operations(inodes, Namespace(self.fs, inodes, files), files)

    def request(self, inode, name=""):
        return Request(inode, (0, 0), 1, memoryview(f"{name}\0".encode()), 0)

    @reads()
    def look_up_folder(self):
        mount = self.mount("box/")
        self.do(mount.lookup(self.request(mount.inodes.root, "shape")))

    @reads(one_page=(Flat,), linear=(Nested,))  # it asks for the attributes of each subfolder
    def list(self):
        mount = self.mount(FOLDER)
        request = self.request(mount.inodes.root)
        handle = unpack_from("=Q", self.do(mount.opendir(request)))[0]
        self.do(mount.readdirplus(request, handle, 0, 1 << 20))
        self.do(mount.releasedir(request, handle))

    @reads(linear=(Pieces,))
    def read(self):
        folder, _, name = self.shape.sample.rpartition("/")
        mount = self.mount(f"{folder}/")
        request = self.request(self.do(mount.namespace.lookup.look_up(mount.inodes.root, name, False)))
        handle = unpack_from("=Q", self.do(mount.open(request, os.O_RDONLY, 0)))[0]
        self.do(mount.read(request, handle, 0, 1 << 20))
        self.do(mount.release(request, handle))

    @changes(linear=(Pieces,))
    def unlink(self):
        self.do(self.fs.copy(self.shape.sample, f"{FOLDER}copy"))
        mount = self.mount(FOLDER)
        self.do(mount.unlink(self.request(mount.inodes.root, "copy")))


class Backup(FrontEnd):
    """`dfs mirror run`, from the bucket to another one."""

    def __init__(self, test, shape):
        super().__init__(test, shape)
        self.host = test.cluster.world.host("backup")
        self.host.wall_offset = test.meta.wall_offset
        logins = {None: test.cluster.login, "reader": self.do(self.fs.users.add("reader", ["box/:read,list"]))}
        test.patch(clusters, "_client", lambda *given: self._client(logins[given[-1]]))
        self.do(self.fs.mirrors.add("backup", "box", user="reader"))
        self.do(self.fs.mirrors.accept("backup", plain=True, no_history=True))

    def _client(self, login):
        options = ClientOptions(login=login, state_folder="/state")
        addresses = self.test.cluster.meta_addresses
        return connect(addresses, runtime=self.host.runtime, disk=self.host.disk, options=options)

    def _round(self):
        options = parse(["mirror", "run", "backup", "dfs:target", "--from", "reader", "--once", "--json"])
        settings = resolve(SHARED, {}, {"DFS_REPLICATION": "1"}, "", "")
        with redirect_stdout(io.StringIO()), redirect_stderr(io.StringIO()) as errors:
            bar = Bar("", errors, False)
            work = call(options, client=self.fs, settings=settings, runtime=self.host.runtime, bar=bar)
            code = self.test.cluster.world.run_until(Deferred.fromCoroutine(work), 300)
        self.test.assertEqual(code, 0, errors.getvalue())

    @changes(linear=(Flat, Nested, Deep, Versions, Pieces))
    def round_after_growth(self):
        self._round()

    @changes()
    def round_after_one_change(self):
        self.do(self.fs.upload(b"news", "box/news", replace=True))
        self._round()
