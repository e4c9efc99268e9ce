"""The real `mc` against dfs and against a real MinIO, and the import of the users that it made there."""

import json
import subprocess
from pathlib import Path

from dfs.gateway.test.attempts import allowed, policy, statement
from dfs.gateway.test.clients import boto_client
from dfs.gateway.test.clients.installed import programs
from dfs.test.functional.cluster import TIMEOUT
from dfs.test.functional.test_minio import KEYS, NO_MINIO, GuideCase

POLICIES = {
    "app": policy(
        statement("ListBucket GetBucketLocation", "box"), statement("GetObject PutObject DeleteObject", "box/*")
    ),
    "owner": policy(statement("*", "box", "box/*")),
    "keep": policy(statement("DeleteObjectVersion PutLifecycleConfiguration", "box/*", effect="Deny")),
    "home": policy(statement("*", "box/${aws:username}/*")),
}
USERS = f"""
    mb --ignore-existing --with-lock s/box
    admin policy create s app app.json
    admin policy create s owner owner.json
    admin user add s ann ann-secret
    admin user add s bob bob-secret
    admin policy attach s app --user ann
    admin policy attach s owner readonly --user bob
    admin user svcacct add s ann --access-key job --secret-key job-secret --policy home.json --name nightly
    admin user svcacct add s {KEYS[0]} --access-key tool --secret-key tool-secret --policy app.json
"""
UPKEEP = """
    admin info s
    admin user ls s
    admin user info s bob
    admin user info s nobody
    admin user disable s bob
    admin user enable s bob
    admin policy ls s
    admin policy info s app
    admin group add s staff ann
    admin policy attach s readonly --group staff
    admin policy entities s --user ann
    admin group rm s staff ann
    admin group rm s staff
    admin policy attach s missing --user ann
    admin policy rm s owner
    admin policy detach s owner --user bob
    admin policy rm s owner
    admin user svcacct ls s ann
    admin user svcacct info s job
    admin accesskey create s bob --access-key spare --secret-key spare-secret --expiry-duration 24h
    admin accesskey edit s spare --secret-key other-secret
    admin accesskey disable s spare
    admin accesskey ls s
    admin accesskey rm s spare
    admin user rm s bob
    quota clear s/box
    quota set s/box --size 1GiB
    quota info s/box
    quota set s/missing --size 1GiB
"""
GROUP = """
    admin policy create s keep keep.json
    admin policy create s home home.json
    admin user add s eve eve-secret
    admin group add s team bob eve
    admin policy attach s keep home --group team
"""


class MinioAdminTests(GuideCase):
    skip = NO_MINIO

    def setUp(self):
        super().setUp()
        self.program = programs("mc") / "mc"
        self.serve(1, self.disks("disk"), MINIO_ROOT_USER=KEYS[0], MINIO_ROOT_PASSWORD=KEYS[1])
        self.sides = self.start_minio(), boto_client(f"http://{self.address(1)}:9000", KEYS)
        for name, text in POLICIES.items():
            Path(self.folder, f"{name}.json").write_text(text)

    def mc(self, side, line):
        address = side.meta.endpoint_url.replace("//", f"//{':'.join(KEYS)}@")
        environment = {"HOME": self.folder, "MC_HOST_s": address, "PATH": self.environment["PATH"]}
        return subprocess.run(
            [self.program, *line.split()],
            env=environment,
            cwd=self.folder,
            capture_output=True,
            text=True,
            timeout=TIMEOUT,
        )

    def failures(self, side, script):
        codes = [(line.strip(), self.mc(side, line).returncode) for line in script.splitlines() if line]
        return [(number, line, code) for number, (line, code) in enumerate(codes) if code]

    def check_same_rights(self, names, keys):
        for name in names:
            clients = [(side, boto_client(side.meta.endpoint_url, (name, f"{name}-secret"))) for side in self.sides]
            theirs, ours = ([allowed(*each, "box", key) for key in keys] for each in clients)
            self.assertEqual(ours, theirs, name)
            self.assertTrue(any(ours), name)

    def test_init_script(self):
        """It runs twice with the same exit codes at both, and makes keys that may do the same."""
        theirs, ours = (self.failures(side, 2 * (USERS + UPKEEP)) for side in self.sides)
        self.assertEqual((ours, len(ours)), (theirs, 10))
        self.check_same_rights(("ann", "job"), ["ann/a"])
        for line in ("admin user ls s --json", "quota info s/box --json"):
            self.assertEqual(*(json.loads(self.mc(side, line).stdout) for side in self.sides))
        self.assertIn("nightly", self.mc(self.sides[1], "admin accesskey info s job").stdout)

    def test_import(self):
        """Each key of three users, a group and two service accounts is allowed and refused the same at both."""
        self.assertEqual(self.failures(self.sides[0], USERS + GROUP), [])
        self.type(f"AWS_ACCESS_KEY_ID={KEYS[0]} AWS_SECRET_ACCESS_KEY={KEYS[1]} dfs import {self.url}")
        self.check_same_rights(("ann", "bob", "eve", "job", "tool"), ["ann/a", "eve/a"])
