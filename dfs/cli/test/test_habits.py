"""What people type by habit, who know cp, scp, aws s3, hdfs dfs, docker or systemctl: it works, or the answer is the
line that does."""

import io
import os
import sys

from dfs.cli.files.upload import EMPTY_PIPE
from dfs.cli.test.fake_cluster import CommandCase

WORKS = (
    ("ls",),
    ("ls", "/"),
    ("ls", "reports/"),
    ("ls", "re*"),
    ("ls", "-l"),
    ("ls", "-lh"),
    ("ls", "-la"),
    ("ls", "--long"),
    ("ls", "-R", "reports"),
    ("put", "a.csv"),
    ("put", "a.csv", "new/"),
    ("put", "a.csv", "b.csv"),
    ("put", "--file", "a.csv", "b.csv"),
    ("put", "--file", "a.csv", "--file", "b.csv"),
    ("put", "--file", "a.csv", "--name", "dir/"),
    ("put", "-r", "folder"),
    ("put", "/dev/stdin", "piped"),
    ("put", "-", "piped"),
    ("get", "reports/may.csv"),
    ("get", "reports/may.csv", "-"),
    ("get", "reports/may.csv", "folder"),
    ("get", "--name", "reports/may.csv", "--out", "folder/"),
    ("get", "-r", "reports"),
    ("cat", "reports/may.csv"),
    ("rm", "reports/may.csv"),
    ("rm", "--name", "reports/may.csv", "--name", "reports/june.csv"),
    ("rm", "-r", "reports"),
    ("rm", "-r", "reports/"),
    ("mv", "reports/may.csv", "old"),
    ("stat", "reports/may.csv"),
    ("help",),
    ("help", "put"),
    ("--help",),
    ("-h",),
    ("put", "-h"),
    ("version",),
    ("--version",),
    ("-V",),
)

ANSWERED = (
    ("ls --prefix re*", "`dfs ls 're*'`"),
    ("put folder", "--recursive"),
    ("put", "`dfs put FILE`"),
    ("put --name y", "`... | dfs put - NAME`"),
    ("put --file -", "`... | dfs put - NAME`"),
    ("get --overwrite a.csv", "--force"),
    ("put --overwrite a.csv", "--force"),
    ("get", "`dfs get NAME`"),
    ("get reports", "`dfs get --recursive reports/`"),
    ("get /reports/may.csv", "'reports/may.csv'"),
    ("get --output x a", "--out"),
    ("rm reports", "`dfs rm --recursive reports/`"),
    ("mv a", "`dfs mv NAME NEW-NAME`"),
    ("cat reports", "`dfs ls reports/`"),
    ("cp a.csv b.csv", "`dfs put a.csv b.csv`"),
    ("df", "`dfs status`"),
    ("find", "`dfs ls --recursive FOLDER/`"),
    ("less a", "`dfs cat NAME | less`"),
    ("rsync x y", "`dfs sync FOLDER dfs:FOLDER`"),
    ("touch x", "`dfs put /dev/null NAME`"),
    ("logs", "`sudo journalctl -u dfs`"),
    ("start", "`dfs serve ./data`"),
    ("server /data", "`dfs serve`"),
    ("stop", "`sudo systemctl stop dfs`"),
    ("up", "`dfs serve ./data`"),
    ("ps", "`dfs status`"),
    ("restore x", "`dfs trash restore NAME`"),
    ("quota reports --off", "`dfs quota set FOLDER --off`"),
    ("quota reports/ 1GiB", "one of: list, set, remove"),
    ("trash", "one of: list, restore"),
    ("mb photos", "`dfs mkdir BUCKET`"),
    ("heal", "`dfs fsck`"),
    ("upgrade", "`dfs manual upgrades`"),
    ("notify --off", "`dfs notify remove TARGET`"),
    ("mirror add away --off", "`dfs mirror remove NAME`"),
    ("-v", "--version"),
    ("upolad x", "`dfs upload`"),
    ("statsu", "`dfs status`"),
    ("cluster start", "`dfs cluster up`"),
    ("cluster stop", "`dfs cluster down`"),
    ("cluster ls", "`dfs cluster status`"),
    ("node ls", "`dfs node list`"),
    ("status --watch", "`watch dfs status`"),
    ("list --prefx a", "--prefix"),
)


class HabitTests(CommandCase):
    def setUp(self) -> None:
        super().setUp()
        self.local("a.csv", "b.csv", "folder/x")
        self.files = {f"reports/{name}": name.encode() for name in ("may.csv", "june.csv")}

    def test_works(self) -> None:
        """These lines do what they do elsewhere."""
        for words in WORKS:
            self.cluster.files = dict(self.files)
            self.patch(sys, "stdin", io.TextIOWrapper(io.BytesIO(b"piped")))
            code, out, err = self.dfs(*words)
            self.assertEqual(
                (code, err.removeprefix(f"dfs: {EMPTY_PIPE}\n") if "piped" in words else err), (0, ""), words
            )
            self.assertTrue(out, words)

    def test_answered(self) -> None:
        """These cannot be carried out, and the answer names the line that can; nothing is changed."""
        for typed, line in ANSWERED:
            self.cluster.files = dict(self.files)
            before = self.there()
            _, out, err = self.dfs(*typed.split())
            self.assertEqual((out, self.cluster.files, self.there()), ("", self.files, before), typed)
            self.assertIn(line, err, typed)

    def test_no_hint_deletes(self) -> None:
        """Whoever stores a changed file is not told to delete the old one first."""
        self.cluster.files.update({"a.csv": b"older", "x/a.csv": b"older"})
        for words in (["a.csv"], ["a.csv", "b.csv"], ["--recursive", ".", "x"]):
            code, _, err = self.dfs("put", *words)
            self.assertEqual(code, 4)
            self.assertNotIn("delete", err)
            self.assertIn("--force", err)


class RemoteTests(CommandCase):
    """Places on other machines, as scp, rsync and rclone write them."""

    def test_no_local_folder(self) -> None:
        """No command makes a local file or folder of a URL or of host:path, and ./ says that one is meant."""
        self.cluster.files["f"] = b"text"
        for place in (
            "s3://b/p/",
            "me@nas:/srv/",
            "me@10:30",
            "nas:/srv/",
            "nas:b",
            "nas1:",
            "10.0.0.1:2024/",
        ):
            for words in (
                "get f",
                "get -r f --out",
                "mount",
                "cluster up --dir",
                "init --hosts h --out",
                "sim --trace",
            ):
                code, _, error = self.dfs(*words.split(), place)
                self.assertEqual((code, f"./{place}" in error, os.listdir()), (2, True, []), (words, place))
        os.mkdir("old:copies")
        for place in ("./nas:b", "log-10:30", "old:copies/"):
            self.assertEqual(self.dfs("get", "f", place)[0], 0, place)
        self.assertEqual(sorted(self.there()), ["log-10:30", "nas:b", "old:copies/f"])
