"""What 0.1.0 and 0.2.0 stored is opened by this version."""

import hashlib
import os
import re
import subprocess
import tarfile
from collections.abc import Iterator
from contextlib import contextmanager
from importlib.util import find_spec
from pathlib import Path
from tempfile import TemporaryDirectory

import boto3
from twisted.trial.unittest import SkipTest

from dfs.cli.cluster.config import must_read
from dfs.runtime.local_cluster import is_free
from dfs.test.functional.cluster import RealClusterCase
from dfs.test.pieces import ROOT

ARCHIVES = Path(__file__).parent.parent / "released"
PREVIOUS_RELEASE = "e46bc7b4"
RELEASE_0_5_0 = "4d5e49e9"
RELEASE_0_6_0 = "119efbed"
RELEASE_0_7_0 = "6b409b67"
SUMS = (ARCHIVES / "d9dc498" / "sums").read_text(encoding="utf-8")

DIGESTS = """
import hashlib, sys
from dfs.client import blocking
with blocking.connect(sys.argv[1]) as fs:
    for info in fs.list():
        print(hashlib.sha256(fs.read(info.name)).hexdigest(), info.name)
"""
MEMFD_CREATE = """
import ctypes, os
os.memfd_create = lambda name: ctypes.CDLL(None).memfd_create(name.encode(), 1)  # MFD_CLOEXEC
"""
"""0.3.0 calls this function, which some builds of Python lack."""


def unpack(case: RealClusterCase, commit: str, name: str) -> str:
    """Unpack an archive into the test's folder, and return its top folder.  Raises SkipTest without its engine."""
    if name.startswith("berkeleydb") and find_spec("berkeleydb") is None:
        raise SkipTest("berkeleydb is not installed")
    with tarfile.open(ARCHIVES / commit / f"{name}.tar.xz") as archive:
        archive.extractall(case.folder)
        return os.path.join(case.folder, archive.getnames()[0])


def released_tree(commit: str) -> Path:
    """Return the folder with a release's code.  All tests share it, so that it is compiled only once.  Raises SkipTest
    if git does not have the commit.
    """
    tree = ROOT / ".build" / "released" / commit
    if not tree.exists():
        packing = ["git", "archive", f"--prefix={commit}/", commit, "dfs", "twisted", ":!*/test/*"]
        packed = subprocess.run(packing, cwd=ROOT, capture_output=True, check=False)
        if packed.returncode:
            raise SkipTest(f"git does not have the commit {commit}")
        tree.parent.mkdir(parents=True, exist_ok=True)
        with TemporaryDirectory(dir=tree.parent) as scratch:
            subprocess.run(["tar", "-x", "-C", scratch], input=packed.stdout, check=True)
            Path(scratch, commit, "sitecustomize.py").write_text(MEMFD_CREATE)
            try:
                Path(scratch, commit).rename(tree)
            except OSError:
                if not tree.exists():  # else another test was quicker
                    raise
    return tree


@contextmanager
def released_command(case: RealClusterCase, commit: str) -> Iterator[None]:
    """Meanwhile `dfs` is that of a release.  Raises SkipTest if git does not have its commit."""
    tree = released_tree(commit)
    ours, case.dfs_program = case.dfs_program, ["env", f"PYTHONPATH={tree}", *case.dfs_program]
    try:
        yield
    finally:
        case.dfs_program = ours


class ReleasedCase(RealClusterCase):
    """Starts the cluster of an archive."""

    def start(self, commit: str, name: str) -> None:
        self.dir = unpack(self, commit, name)
        self.reserve_addresses()
        self.dfs("cluster", "up")

    def reserve_addresses(self) -> None:
        """The members' addresses are part of what was stored.  So wait until no other test has claimed them, which
        may still call a server that it has killed there, and until no other program uses them."""
        self.until(self.claim_ports, "the end of other tests that have these ports")
        ports = [node.port for node in must_read(self.dir).nodes]
        self.until(lambda: all(map(is_free, ports)), f"an end of the programs that use the ports {ports}")


class ReleasedTests(ReleasedCase):
    """Clusters that commit d9dc498 left behind."""

    def test_berkeleydb(self) -> None:
        """A cluster whose metadata lies in Berkeley DB has each file, byte for byte."""
        self.opens("berkeleydb")

    def test_semidbm(self) -> None:
        """A cluster whose metadata lies in semidbm has each file, byte for byte.  It is open until it is protected."""
        self.opens("semidbm")
        stranger = ("ls", "--meta", must_read(self.dir).of_kind("meta")[0].address)
        self.assertEqual(self.document("protect", "--dry-run"), {"protected": False, "guests": []})
        self.assertEqual(self.run_dfs(*stranger, XDG_CONFIG_HOME=self.folder).returncode, 0)
        self.assertRegex(self.dfs("protect", "on", "--dry-run"), r"(?s)^open.*\n127\.0\.0\.1 +[1-9]")
        self.dfs("protect", "on")
        self.assertEqual(self.run_dfs(*stranger, XDG_CONFIG_HOME=self.folder).returncode, 7)
        self.assertEqual(self.python(DIGESTS, stranger[-1]), SUMS)

    def opens(self, engine: str) -> None:
        """Start the cluster of an archive, and compare names and digests of all files."""
        self.start("d9dc498", engine)
        self.assertEqual(self.states(), {"chunk-1": "alive", "chunk-2": "alive", "chunk-3": "maintenance"})
        members = ",".join(node.address for node in must_read(self.dir).of_kind("meta"))
        self.assertEqual(self.python(DIGESTS, members).splitlines(), SUMS.splitlines())


class SecondReleaseTests(ReleasedCase):
    """Clusters that commit 051896f9 left behind."""

    def test_berkeleydb(self) -> None:
        """A cluster whose metadata lies in Berkeley DB has all that it held."""
        self.opens("berkeleydb")

    def test_semidbm(self) -> None:
        """A cluster whose metadata lies in semidbm has all that it held."""
        self.opens("semidbm")

    def opens(self, engine: str) -> None:
        self.start("051896f9", engine)
        self.dfs("cluster", "down")
        gateway = self.document("cluster", "up")["gateway"]
        self.check_files()
        self.check_s3(gateway)
        self.dfs("fsck", "--deep")

    def check_files(self) -> None:
        large = ("0123456789abcde\n" * 562_501)[:9_000_001]
        self.dfs("trash", "restore", "data/deleted")
        expected = dict.fromkeys(("data/a.bin", "data/copy", "bucket/parts"), large) | {
            "data/holes": "\0" * (6 << 20),
            "data/range": large[4_194_300:4_194_400],
            "data/log": "one\ntwo\n",
            "data/replaced": "two\n",
            "data/deleted": "one\n",
        }
        for name, content in expected.items():
            self.assertTrue(self.dfs("cat", name) == content, f"{name} has other bytes")
        self.dfs("sync", "dfs:tree", "t")
        tree = Path(self.folder, "t")
        stat = (tree / "sub/x").stat()
        self.assertEqual((os.readlink(tree / "link"), stat.st_mode & 0o777, stat.st_mtime), ("sub/x", 0o750, 10**9))
        self.assertTrue((tree / "empty").is_dir())
        self.assertIn("coast", self.dfs("stat", "data/copy"))
        self.assertIn("1073741824", self.dfs("du", "--json"))
        reader = os.path.join(self.dir, "reader.login")
        self.assertEqual(self.dfs("cat", "data/replaced", DFS_LOGIN=reader), "two\n")
        self.dfs("cat", "bucket/tagged", code=7, DFS_LOGIN=reader)

    def check_s3(self, gateway: str) -> None:
        keys = dict(re.findall(r"(AWS_ACCESS_KEY_ID|AWS_SECRET_ACCESS_KEY)='?([^'\s]+)", self.dfs("login", "--s3")))
        session = boto3.Session(keys["AWS_ACCESS_KEY_ID"], keys["AWS_SECRET_ACCESS_KEY"], region_name="us-east-1")
        s3 = session.client("s3", endpoint_url=gateway)
        self.addCleanup(s3.close)
        head = s3.head_object(Bucket="bucket", Key="tagged")
        self.assertEqual((head["Metadata"], head["CacheControl"]), ({"k": "v"}, "no-cache"))
        self.assertEqual(head["ETag"][1:-1], hashlib.md5(b"one\n", usedforsecurity=False).hexdigest())
        self.assertEqual(s3.get_object_tagging(Bucket="bucket", Key="tagged")["TagSet"], [{"Key": "a", "Value": "b"}])
        self.assertTrue(s3.head_object(Bucket="bucket", Key="parts")["ETag"].endswith('-2"'))
        self.assertTrue(s3.get_bucket_cors(Bucket="bucket")["CORSRules"])
        self.assertEqual(s3.get_bucket_lifecycle_configuration(Bucket="logs")["Rules"][0]["Expiration"]["Days"], 30)
        upload_id = s3.list_multipart_uploads(Bucket="bucket")["Uploads"][0]["UploadId"]
        upload = {"Bucket": "bucket", "Key": "open", "UploadId": upload_id}
        parts = [{"PartNumber": 1, "ETag": s3.list_parts(**upload)["Parts"][0]["ETag"]}]
        s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
        self.assertEqual(s3.get_object(Bucket="bucket", Key="open")["Body"].read(), b"two\n")
