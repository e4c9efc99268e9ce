"""Run the tests of github.com/ceph/s3-tests that ceph.txt names (tried with its commit 8f0ae7b).

    python -m bench.s3.ceph FOLDER_OF_THE_CLONE [TEST ...]

It fails when a test fails that KNOWN does not list.
"""

import argparse
import subprocess
import sys
from pathlib import Path
from xml.etree import ElementTree

from bench.s3.setup import Served, served

MODULE = "s3tests/functional/test_s3.py"
IN_HEADERS = {"bucket_put_bad_canned_acl": "s3tests/functional/test_headers.py"}
PACKAGES = "boto3 pytest PyYAML munch gevent isodate requests pytz httplib2 lxml"  # what the suite imports
USERS = ("s3 main", "s3 alt", "s3 tenant", "iam", "iam root", "iam alt root")
KNOWN = {
    "list_multipart_upload_owner": "needs ACLs and owners",
    "object_delete_key_bucket_gone": "wants an unsigned request told whether a bucket exists",
    "bucket_head_extended": "wants the x-rgw- headers of Ceph",
}


def suite_python() -> str:
    """Return the Python of a virtual environment with PACKAGES, which is made at its first use."""
    folder = Path(__file__).parents[2] / ".build" / "s3-tests"
    python = str(folder / "bin" / "python")
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", folder], check=True)
    subprocess.run([sys.executable, "-m", "pip", "--python", python, "install", "-q", *PACKAGES.split()], check=True)
    return python


def configuration(gateway: Served) -> str:
    """Return the text of the suite's configuration file.  All users of the suite have the same key."""
    settings = {
        "host": gateway.cluster.address(1),
        "port": gateway.http.rpartition(":")[2],
        "is_secure": False,
        "access_key": gateway.keys[0],
        "secret_key": gateway.keys[1],
        **dict.fromkeys(("display_name", "user_id", "email", "tenant", "api_name"), "dfs"),
    }
    return "\n".join(["[DEFAULT]", *(f"{key} = {settings[key]}" for key in settings), *(f"[{each}]" for each in USERS)])


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path)
    parser.add_argument("tests", nargs="*")
    options = parser.parse_args()
    if not (options.folder / MODULE).exists():
        parser.error(f"{options.folder} is no clone of github.com/ceph/s3-tests")
    names = options.tests or Path(__file__).with_suffix(".txt").read_text().split()
    pytest = [suite_python(), "-m", "pytest", "-q", "--tb=no", "-rN", "--disable-warnings"]
    with served(encrypted=True) as gateway:
        settings, report = (Path(gateway.cluster.folder, name) for name in ("s3tests.conf", "report.xml"))
        settings.write_text(configuration(gateway))
        command = [*pytest, f"--junitxml={report}", *(f"{IN_HEADERS.get(name, MODULE)}::test_{name}" for name in names)]
        environment = {**gateway.environment(gateway.http), "S3TEST_CONF": str(settings)}
        subprocess.run(command, cwd=options.folder, env=environment, check=False)
        cases = {case.get("name"): case for case in ElementTree.parse(report).iter("testcase")}
        failed = []
        for name in names:
            if (case := cases.get(f"test_{name}")) is None or len(case):
                failed.append(name)
                reason = "did not run" if case is None else case[0].get("message", "")[:300]
                print(f"{name}: {KNOWN.get(name, f'UNEXPECTED: {reason}')}")
    print(f"{len(names) - len(failed)} of {len(names)} pass")
    return int(not set(failed) <= set(KNOWN))


if __name__ == "__main__":
    sys.exit(main())
