"""The disks of a `dfs serve` of 0.9.0 open with all that they held, and its repository restores.

Nothing in the archive ends with the date: the trash counts in cluster time, and a restore prunes no snapshot.
"""

import hashlib
import json
import os
import urllib.request

from botocore.exceptions import ClientError

from dfs.test.functional.test_released import unpack
from dfs.test.functional.test_released_disks import ANNA, CLEO, DisksCase

LOGINS = (
    "login1:anna:inckcp5ptjyxpov5pw6s7jswydunwh55ktomrirnfzwwengjmmnxa7kckkpkosa7wgi3dj34p7tyynirm2epyaxl25qa3mbk",
    "login1:cleo:inckcp5ptjyxpov5pw6s7jswycuqcrap2tqi5s5hmfiovagpagzn5makzjtsgg3amqu3fo7a62vepmo6ncihlzoj6xhmfw6y",
)
BETWEEN_SNAPSHOTS = "2027-01-09T22:54:22Z"
MIB = 1 << 20

FILES_AND_TIMES = """
import hashlib, json, sys
from dfs.client import blocking
from dfs.protocol.values import time_of
with blocking.connect(sys.argv[1]) as fs:
    names = [info.name for info in fs.list() if not info.name.endswith("/")]
    print(json.dumps({name: hashlib.sha256(fs.read(name)).hexdigest() for name in names}))
    print(json.dumps([time_of(fs.stat(name).properties) for name in ("drive/ancient", "drive/dated/")]))
"""
RECORDS = """
import json, sys
from dfs.client import blocking
meta, *logins = sys.argv[1:]
found = {"trash of users": []}
for login in logins:
    with blocking.connect(meta, login=login) as fs:
        found["trash of users"].append([each.info.name for each in fs.trash("data/")])
with blocking.connect(meta) as fs:
    def stored():
        return [usage.space for usage in fs.folders.usage() if usage.folder == "drive/"][0]

    found["pieces"] = len(list(fs.chunks(fs.stat("drive/edited"))))
    found["holes"] = fs.stat("drive/sparse").holes
    found["draft"] = fs.stat("drive/open").spec.draft.reason.name
    found["listed drafts"] = [each.info.size for each in fs.trash("drive/open")]
    found["folders changed"] = [fs.folders.page(name).changed_ms for name in ("drive/dated/", "drive/changed/")]
    found["stored"] = stored()
    found["stored in the trash"] = fs.folders.info("drive/").past.trashed_bytes
    fs.delete("drive/edited")
    found["stored without the tree"] = stored()
print(json.dumps(found))
"""


def present_files() -> dict[str, bytes]:
    edited = bytearray(b"0123456789abcde\n" * 300_000)[:4_500_001]
    for offset in range(350_000, len(edited), 350_000):
        edited[offset : offset + 6] = b"edited"
    return {
        "data/new/old/a": b"one\n",
        "data/new/old/deep/b": b"two\n",
        "drive/ancient": b"one\n",
        "drive/changed/a": b"one\n",
        "drive/edited": bytes(edited),
        "drive/open": b"line 1\nline 2\nline 3\n",
        "drive/sparse": b"head".ljust(8 * MIB, b"\0") + b"tail".ljust(4 * MIB, b"\0"),
        "outside": b"two\n",
        "web/open/page": b"one\n",
    }


class NinthReleaseTests(DisksCase):
    commit = "0.9.0"

    def test_sqlite(self):
        """Its trees, holes, drafts, times and counts are as they were stored, and its rights keep their meaning."""
        disks = self.unpack("sqlite-plain")
        self.dir = disks[0]
        self.serve_as_found(1, ["--existing", *disks])
        meta = self.until(self.meta_addresses, "an answer of the members")
        self.check_present(meta)
        self.dfs("fsck", "--deep")

        expected = {
            "trash of users": [["data/late"], ["data/early", "data/late"]],  # anna began between the two deletes
            "pieces": 25,
            "holes": 12 * MIB - len("headtail"),
            "draft": "SYNCED",
            "listed drafts": [len("line 1\n")],  # the second one is fleeting
            "folders changed": [0, 1_799_535_194_916],
            "stored": 4_501_278,
            "stored in the trash": 379,
            "stored without the tree": 260,
        }
        self.assertEqual(json.loads(self.python(RECORDS, meta, *LOGINS)), expected)
        self.check_public_folder()

    def test_repository(self):
        """A new cluster gets the files, users and rules of the newest snapshot, and then files of the earlier one."""
        unpack(self, self.commit, "sqlite-plain")
        self.serve_new()
        folder, key = os.path.join(self.folder, "c/usb"), ["--backup-key", "c/backup.key"]

        self.dfs("mirror", "restore", folder, "--all", *key)
        self.check_present(self.meta_addresses())
        self.assertRegex(self.dfs("user", "list", "cleo"), r"\bhistory\b")
        self.check_public_folder()

        self.dfs("mirror", "restore", folder, "--all", "--at", BETWEEN_SNAPSHOTS, "--force", *key)
        self.assertEqual(self.dfs("cat", "data/old/a", "data/old/deep/b", "outside"), "one\ntwo\none\n")

    def check_present(self, meta):
        """The names, bytes and times of the files, and the users' S3 keys."""
        digests, times = map(json.loads, self.python(FILES_AND_TIMES, meta).splitlines())
        self.assertEqual(digests, {name: hashlib.sha256(data).hexdigest() for name, data in present_files().items()})
        self.assertEqual(times, [-1_000_000_000_123_456_789, 10**18])

        anna, cleo = (self.s3(self.gateway_url, keys) for keys in (ANNA, CLEO))
        for user in anna, cleo:
            self.assertEqual(user.get_object(Bucket="data", Key="new/old/a")["Body"].read(), b"one\n")
        error = self.assertRaises(ClientError, cleo.delete_object, Bucket="data", Key="new/old/a")
        self.assertEqual(error.response["Error"]["Code"], "AccessDenied")

    def check_public_folder(self):
        """Anyone may read the folder.  The rule is tied to it, and so ends with its rename."""
        anyone = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with anyone.open(f"{self.gateway_url}/web/open/page") as page:
            self.assertEqual(page.read(), b"one\n")
        self.dfs("mv", "--recursive", "web/open", "web/moved")
        self.assertNotIn("web/", self.dfs("public"))
