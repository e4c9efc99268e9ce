"""What a stranger gets from a folder that has the name of a former public one."""

import re
import shlex

from dfs.gateway.test.simulated import BOX
from dfs.gateway.test.test_public import DOWNLOAD, PublicCase, policy
from dfs.protocol import messages as m


class LaterFolderTests(PublicCase):
    def delete_folder(self):
        keys = [{"Key": each["Key"]} for each in self.s3.list_objects_v2(**BOX, Prefix="pub/")["Contents"]]
        self.s3.delete_objects(**BOX, Delete={"Objects": keys})

    def later_file(self):
        self.s3.put_object(**BOX, Key="pub/payslip", Body=b"private")
        return self.status("GET /box/pub/payslip")

    def test_deleted(self):
        """The rule of `dfs public` ends with its folder, and that of an S3 policy does not."""
        self.wait(self.fs.users.set_public("box/pub/", m.Right.READ))
        self.assertEqual(self.later_file(), [200])
        self.delete_folder()
        self.assertEqual(self.later_file(), [403])

        self.s3.put_bucket_policy(**BOX, Policy=policy(*DOWNLOAD))
        self.delete_folder()
        self.assertEqual(self.later_file(), [200])


class UpgradeTests(PublicCase):
    def problems(self):
        self.cluster.world.clock.advance(30)
        return [each.summary for each in self.wait(self.fs.monitor.health()).problems if each.kind == "loose-public"]

    def test_folder_is_gone(self):
        """A rule of 0.8.0 without a folder stays in force, and is a problem until it is typed again or turned off."""
        rules = tuple(m.Rule(f"box/{name}/", m.Right.READ.value) for name in ("gone", "inbox", "pub"))
        stored = m.PublicPolicy(rules)
        self.wait(self.fs._context.mutate(lambda operation: m.SetPublic(operation, "box/", stored, 0, ()), m.Done))
        (problem,) = self.problems()
        self.assertEqual(
            [shlex.split(each) for each in re.findall("`(.*?)`", problem)],
            [["dfs", "public", "--off", "box/gone/"], ["dfs", "public", "--allow=read", "box/gone/"]],
        )
        self.assertEqual(self.wait(self.fs.users.public()), list(rules))

        self.wait(self.fs.users.set_public("box/gone/", 0))
        self.assertIn("box/inbox/", *self.problems())
        self.wait(self.fs.users.set_public("box/inbox/", m.Right.READ))
        self.assertEqual(self.problems(), [])
