"""dfs with the lowest version of each dependency that pyproject.toml allows.  tools/extras.py installs those."""

from pathlib import Path

from dfs.test.functional.served import ServeCase
from dfs.test.pieces import ROOT

LOWEST = ROOT / ".build" / "lowest"
CHECK = """
import importlib, os, pkgutil, sys
import boto3, fsspec, dfs

for module in pkgutil.walk_packages(dfs.__path__, "dfs."):
    is_optional = "berkeley" in module.name
    if "test" not in module.name.split(".") and not is_optional and not module.name.endswith("__main__"):
        importlib.import_module(module.name)

url, access_key, secret, authority = sys.argv[1:]
keys = {"aws_access_key_id": access_key, "aws_secret_access_key": secret}
s3 = boto3.client("s3", endpoint_url=url, region_name="us-east-1", verify=authority, **keys)
content = os.urandom(5 << 20)
s3.create_bucket(Bucket="box")
s3.put_object(Bucket="box", Key="a", Body=content, ChecksumAlgorithm="CRC32")
assert s3.get_object(Bucket="box", Key="a")["Body"].read() == content
with fsspec.open("dfs://box/a") as file:
    assert file.read() == content
"""


class LowestVersionsTests(ServeCase):
    def test_lowest_versions(self) -> None:
        """Every module can be imported, and a coded file goes in by HTTPS and comes back by S3 and by fsspec."""
        if not (LOWEST / "setup.stamp").exists():
            self.skipTest("the lowest versions are not installed")
        self.dfs_program = [str(LOWEST / "bin" / "dfs")]
        self.serve_new(3)
        self.dfs("redundancy", "/", "2+1", "--yes")
        login = self.document("login", "--s3", data=b"")
        (authority,) = Path(self.environment["XDG_CONFIG_HOME"]).rglob("*.pem")

        words = [f"https://{self.address(1)}:9443", login["access_key_id"], login["secret_access_key"], str(authority)]
        done = self.execute([str(LOWEST / "bin" / "python"), "-c", CHECK, *words], AWS_EC2_METADATA_DISABLED="true")
        self.assertEqual(done.returncode, 0, done.stderr.decode())
        self.assertNotIn("Traceback", self.served[0].errors)
