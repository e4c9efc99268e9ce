"""`dfs sync`, `head` and `tail` on a real cluster."""

import os
import re
import shutil
from pathlib import Path

from dfs.client.errors import LocalFileError
from dfs.client.many_files.many import DownloadMany, UploadMany
from dfs.client.sync import disk, last_run
from dfs.client.sync.compare import local_level
from dfs.client.sync.disk import FromDisk
from dfs.mount import fusermount
from dfs.test.functional.served import ServeCase

STORE = """
import sys
from dfs.client import blocking
with blocking.connect(sys.argv[1]) as fs:
    fs.upload(b"text", sys.argv[2], replication=1)
"""

MARKER = """
import sys
from dfs.client import blocking, errors
with blocking.connect(sys.argv[1]) as fs:
    for call in (fs.rename, fs.copy):
        try:
            call("t/empty/", "tour/")
        except errors.BadRequest:
            print("BadRequest")
    fs.copy("t/empty/too/", "copied/")
    print(fs.rename("copied/", "moved/").name)
"""

SYNC = """
import asyncio, os, pathlib, sys
from dfs.client import aio, blocking, errors
os.makedirs("py/sub")
for name in ("py/a", "py/b.tmp", "py/sub/c"):
    pathlib.Path(name).write_text(name)
with blocking.connect(sys.argv[1]) as fs:
    print(fs.sync(pathlib.Path("py"), "dfs:py", exclude="*.tmp", replication=1).files)
    os.mkdir(b"py/\\xff")
    refused = ("py", "other"), ("dfs:py", "me@nas:/backup"), ("dfs:py", "gs://backup")
    for sides, error in ((("py", "dfs:py"), errors.Incomplete), *((each, errors.BadRequest) for each in refused)):
        try:
            fs.sync(*sides, replication=1)
        except error:
            print(error.__name__)
async def main():
    async with aio.connect(sys.argv[1]) as fs:
        found = []
        print((await fs.sync("dfs:py", "py2", dry_run=True, found=found.append)).differing, found[0].kind)
        print((await fs.sync("dfs:py", "py2")).files, open("py2/sub/c").read())
asyncio.run(main())
"""


def contents(folder):
    def entry(path):
        if path.is_symlink():
            return os.readlink(path)
        return path.is_dir() or (hash(path.read_bytes()), path.stat().st_mtime_ns, path.stat().st_mode)

    return {str(path.relative_to(folder)): entry(path) for path in folder.rglob("*")}


class SyncTests(ServeCase):
    def test_commands(self):
        """Folders come back as they were, nothing outside them changes, and head and tail show the ends of files."""
        self.serve_new(DFS_REPLICATION="1")
        self.a, self.b, self.outside = (Path(self.folder, name) for name in ("a", "b", "outside"))
        for step in (self.there_and_back, self.changes, self.refusals, self.obstacles, self.spared, self.ends_of_files):
            step()
        for step in (self.modes_and_zeros, self.moved_meanwhile, self.own_mount, self.hidden_names, self.from_python):
            step()

    def both_ways(self, *flags):
        sums = [self.document("sync", *sides, *flags) for sides in (("a", "dfs:t"), ("dfs:t/", "b"))]
        self.assertEqual(contents(self.b), contents(self.a))
        return [(each["files"], each["deleted"]) for each in sums]

    def there_and_back(self):
        for folder in (self.a / "empty/too", self.a / "sub", self.outside):
            folder.mkdir(parents=True)
        for path in (self.a / "one", self.a / "two", self.a / "sub/three", self.outside / "kept"):
            path.write_text("text")
        (self.a / "image").write_bytes(bytes(3 << 20) + b"x" + bytes(2 << 20))
        (self.a / "out").symlink_to(self.outside)
        (self.a / "link").symlink_to(self.outside / "kept")
        (self.a / "empty").chmod(0o700)
        self.assertEqual(self.both_ways(), [(6, 0), (6, 0)])
        self.assertEqual((self.b / "empty").stat().st_mode & 0o777, 0o700)
        for paths in ([self.b / "image"], list(Path(self.dir).glob("chunks/**/*.chunk"))):
            self.assertLess(sum(os.stat(path).st_blocks * 512 for path in paths), 1 << 19)
        warned = self.run_dfs("set", "t/one", "replication=3", "--dir", self.dir).stderr
        self.assertIn(b"the file's replication stays", warned)
        self.assertEqual(re.findall("^replication.*", self.dfs("stat", "t/one"), re.MULTILINE), ["replication  1"])
        self.dfs("get", "-r", "t", "got")
        self.assertTrue(Path(self.folder, "got/empty/too").is_dir())
        self.dfs("sync", "dfs:t/empty", "named")
        for private in ("got/empty", "named"):
            self.assertEqual(Path(self.folder, private).stat().st_mode & 0o777, 0o700)
        Path(self.folder, "secret").touch(0o600)
        self.dfs("put", "-", "modeless", data=b"text")
        self.dfs("get", "--force", "--no-sync", "modeless", "--out", "secret")
        self.assertEqual(Path(self.folder, "secret").stat().st_mode & 0o777, 0o600)
        self.assertEqual(self.python(MARKER, self.meta_addresses()).split(), ["BadRequest"] * 2 + ["moved/"])

    def changes(self):
        before = contents(self.outside)
        for name in ("out", "link", "two"):
            (self.a / name).unlink()
        shutil.rmtree(self.a / "sub")
        (self.a / "out").mkdir()
        for name, text in {"out/kept": "new", "link": "text", "sub": "file", "one": "TEXT"}.items():
            (self.a / name).write_text(text)
        os.utime(self.a / "image", (5, 5))
        self.assertEqual(
            self.dfs("sync", "a", "dfs:t", "--delete", "--dry-run", "--exclude", "o*").replace("would ", ""),
            "update image\nupdate link\ndelete sub/three\nadd sub\ndelete two\n",
        )
        self.assertIn("add --delete", self.dfs("sync", "a", "dfs:t", code=1))
        self.assertEqual(self.both_ways("--delete"), [(2, 3), (4, 4)])
        self.assertEqual(contents(self.outside), before)
        time = (self.a / "one").stat().st_mtime_ns
        (self.a / "one").write_text("same")
        os.utime(self.a / "one", ns=(time, time))
        self.assertEqual(self.dfs("sync", "a", "dfs:t", "--dry-run"), "would update one\n")
        self.assertEqual(self.dfs("sync", "dfs:t", "a", "--dry-run"), "would update one\n")
        self.assertEqual(self.both_ways(), [(1, 0), (1, 0)])

        async def fail(*arguments, **options):
            raise LocalFileError("it was read again")

        (self.a / "one").chmod((self.a / "one").stat().st_mode)  # only its ctime moves
        patches = [self.patch(last_run, "CLOCK_STEP_NS", 0)]
        self.assertEqual(self.both_ways(), [(0, 0), (0, 0)])
        patches += [self.patch(UploadMany, "_upload", fail), self.patch(DownloadMany, "_download", fail)]
        self.assertEqual(self.both_ways(), [(0, 0), (0, 0)])
        for patch in patches:
            patch.restore()

    def refusals(self):
        self.assertIn("remove everything", self.dfs("sync", "a/empty/too", "dfs:t", "--delete", code=1))
        self.dfs("sync", "dfs:typo", "b", "--delete", code=3)
        self.dfs("sync", "a", "b", code=2)
        self.assertIn("another machine", self.dfs("sync", "dfs:t", "me@nas:/srv", code=2))
        self.dfs("put", "a/one", "--name", "t/../outside/kept")
        (self.b / "extra").touch()
        self.assertIn("was not deleted", self.dfs("sync", "dfs:t", "b", "--delete", code=1))
        self.assertEqual(((self.outside / "kept").read_text(), (self.b / "extra").exists()), ("text", True))

    def hidden_names(self):
        for name in ("h/open/kept", "h/secret", "h/closed/too"):
            self.dfs("put", "-", name, data=b"text")
        self.dfs("sync", "dfs:h", "h")
        Path(self.folder, "h/open/extra").touch()
        login = self.document("user", "add", "ann", "--allow", "h/open/:read,list")["login"]
        self.assertEqual(self.document("sync", "dfs:h", "h", "--delete", DFS_LOGIN=login)["deleted"], 1)
        self.assertEqual(set(contents(Path(self.folder, "h"))), {"open", "open/kept", "secret", "closed", "closed/too"})

    def spared(self):
        source, transfer = Path(self.folder, "c"), FromDisk.transfer
        (source / "full").mkdir(parents=True)
        (source / "moved").write_text("text")
        self.dfs("put", "c/moved", "c/old")
        self.python(STORE, self.meta_addresses(), "c/full/")

        async def transfer_and_move(*arguments):
            await transfer(*arguments)
            if (source / "moved").exists():
                (source / "moved").rename(source / "later")

        self.patch(FromDisk, "transfer", transfer_and_move)  # commands are forks of this process
        self.dfs("sync", "c", "dfs:c", "--delete")
        self.assertTrue((source / "later").exists())
        self.assertEqual(self.dfs("ls", "c/").split(), ["c/full/", "c/later", "c/moved"])
        self.assertEqual(self.document("stat", "--name", "c/full/")["size"], 4)

    def obstacles(self):
        """What is in the way stays while its replacement cannot be copied."""
        self.a, self.b = Path(self.folder, "d"), Path(self.folder, "e")
        for path in (self.a / "in/x", self.a / "in/y/z", self.a / "link", self.b / "in/x/z", self.b / "in/y"):
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text("text")
        (self.b / "link").symlink_to("nowhere")
        self.dfs("sync", "e", "dfs:t2")
        stored, local = self.dfs("ls", "--recursive", "t2/"), contents(self.b)
        self.dfs("quota", "set", "t2", "1")
        self.assertIn("quota", self.dfs("sync", "d", "dfs:t2", "--delete", code=1))
        self.assertEqual(set(self.dfs("ls", "--recursive", "t2/").split()), {*stored.split(), "t2/in/y/"})

        async def fail(*arguments, **options):
            raise LocalFileError("the disk is full")

        self.dfs("sync", "d", "dfs:t3")
        patch = self.patch(DownloadMany, "_download", fail)
        self.dfs("sync", "dfs:t3", "e", "--delete", code=1)
        self.assertEqual(contents(self.b), local)
        patch.restore()
        self.dfs("put", "d/link", "--name", "t3/in/x/z")  # as an interrupted run leaves it
        self.dfs("sync", "d", "dfs:t3", "--delete")
        (self.b / "in/x/k.tmp").touch()
        self.assertIn("one side only", self.dfs("sync", "dfs:t3", "e", "--delete", "--exclude", "*.tmp", code=1))
        self.assertTrue((self.b / "in/x/z").exists())
        for left in ("in/.x", "in/x/.z"):  # by runs that were killed
            (self.b / f"{left}.{0:016x}.dfs-part/old").mkdir(parents=True)
        self.dfs("sync", "dfs:t3", "e", "--delete")
        self.assertEqual(contents(self.b), contents(self.a))
        self.dfs("put", "d/link", "--name", "t4/y")
        self.dfs("sync", "d/in", "dfs:t4", "--delete", "--exclude", "z")
        self.assertEqual(sorted(self.dfs("ls", "t4/").split()), ["t4/x", "t4/y/"])

    def modes_and_zeros(self):
        """A folder's new mode arrives on both sides, and times up to 1970 and the mode 000 are kept."""
        source, copy = Path(self.folder, "m"), Path(self.folder, "n")
        for folder in ("empty", "full"):
            (source / folder).mkdir(0o755, parents=True)
        for name, time in (("full/zero", 0), ("old", -(10**8))):
            (source / name).touch(0o600)
            os.utime(source / name, (time, time))
        if not os.geteuid():  # nobody else can read it
            (source / "old").chmod(0)
        for mode in (0o755, 0o700, 0o711, 0o755):
            for folder in ("empty", "full"):
                (source / folder).chmod(mode)
            for sides in (("m", "dfs:m"), ("dfs:m", "n")):
                self.dfs("sync", *sides)
                self.assertEqual(self.dfs("sync", *sides, "--dry-run"), "")
            for name in ("empty", "full", "full/zero", "old"):
                self.assertEqual((copy / name).stat().st_mode, (source / name).stat().st_mode, name)
        self.assertEqual([(copy / name).stat().st_mtime_ns for name in ("full/zero", "old")], [0, -(10**17)])
        self.assertEqual(self.dfs("sync", "m", "dfs:m", "-n", "--replication=2").count("would update"), 2)
        Path(self.folder, "new disk/lost+found").mkdir(parents=True)
        Path(self.folder, "new disk/x.tmp").touch()
        self.assertIn("remove everything", self.dfs("sync", "new disk", "dfs:m", "--delete", "--exclude=*.tmp", code=1))

    def moved_meanwhile(self):
        """A folder moves behind the back of the first comparison, or moved earlier and hides from the second."""
        for number, origin in ((1, "z"), (2, "y")):
            source = Path(self.folder, f"moving{number}")
            for name in ("a/f", "m/f", "y/f", "z/f", "z/thesis/text"):
                (source / name).parent.mkdir(parents=True, exist_ok=True)
                (source / name).touch()
            self.dfs("sync", source.name, f"dfs:{source.name}")
            (source / "z/thesis").rename(source / origin / "thesis")
            visits = []

            def level_and_move(folder, *more, source=source, number=number, origin=origin, visits=visits):
                visits.append(folder)
                if folder == f"{source}/m/" and visits.count(folder) == number:
                    (source / origin / "thesis").rename(source / "a/thesis")
                return local_level(folder, *more)

            patch = self.patch(disk, "local_level", level_and_move)
            self.dfs("sync", source.name, f"dfs:{source.name}", "--delete")
            patch.restore()
            self.assertIn("a/thesis/text", self.dfs("ls", "--recursive", source.name))

    def own_mount(self):
        """A mount of the cluster is neither stored in the cluster nor emptied by --delete."""
        if not shutil.which("fusermount3") or not os.access("/dev/fuse", os.W_OK):
            return
        self.dfs("mount", "my home/files", "--prefix", "m")
        try:
            Path(self.folder, "my home/a").touch()
            self.assertEqual(self.document("sync", "my home", "dfs:home")["passed_over"], 1)
            self.assertEqual(self.document("put", "--recursive", "my home")["files"], 1)
            self.assertEqual(self.document("sync", "dfs:home", "my home", "--delete")["deleted"], 0)
            self.assertIn("through a mount", self.dfs("sync", "my home/files/full", "dfs:m/full/copy", code=2))
            self.assertEqual(self.document("sync", "my home/files", "dfs:beside")["files"], 2)
        finally:
            fusermount.unmount(f"{self.folder}/my home/files")

    def ends_of_files(self):
        lines = [f"{number}\n" for number in range(40000)]
        self.dfs("put", "-", "log", data="".join(lines).encode())
        for words, wanted in {
            "head -n 20000 log": lines[:20000],
            "tail -n 20000 log": lines[-20000:],
            "tail -n 0 log": [],
            "tail -c 9 t/one": ["same"],
            "head -2 log t/one": ["==> log <==\n0\n1\n\n==> t/one <==\nsame"],
        }.items():
            self.assertTrue(self.dfs(*words.split()) == "".join(wanted), words)
        tail = self.begin("tail", "-f", "-n", "1", "log")
        self.assertEqual(tail.stdout.readline(), b"39999\n")
        for flag, text in (("--append", b"more\n"), ("--force", b"new\n")):
            self.dfs("put", flag, "-", "log", data=text)
            self.assertEqual(tail.stdout.readline(), text)

    def from_python(self):
        said = self.python(SYNC, self.meta_addresses())
        self.assertEqual(said.splitlines(), ["2", "Incomplete", *["BadRequest"] * 3, "4 missing", "3 py/sub/c"])
