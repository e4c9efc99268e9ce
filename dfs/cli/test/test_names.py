"""Plain names: what is stored, fetched, shown, renamed and removed, and what is refused."""

import io
import os
import sys

from dfs.cli.test.fake_cluster import CommandCase


class PutTests(CommandCase):
    """`dfs put`."""

    def test_names(self) -> None:
        """A file keeps its last part, gets the second name, or goes into the folder that the last name is."""
        self.local("a.csv", "data/b.csv")
        for words, name in (
            (["a.csv"], "a.csv"),
            (["data/b.csv"], "b.csv"),
            (["a.csv", "reports/x.csv"], "reports/x.csv"),
            (["a.csv", "reports/"], "reports/a.csv"),
            (["a.csv", "/"], "a.csv"),
            (["--file", "a.csv", "--name", "old/"], "old/a.csv"),
            (["--file", "a.csv", "--name", "a*//b"], "a*//b"),
            (["--file", "a.csv", "deep/er/"], "deep/er/a.csv"),
        ):
            self.cluster.files.clear()
            self.assertEqual((self.dfs("put", *words)[0], list(self.cluster.files)), (0, [name]), words)

    def test_several(self) -> None:
        """Several files are all stored, whether they are plain names or flags; those that are missing are told of."""
        self.local("a", "b", "c")
        for words, names in (
            (["a", "b"], ["a", "b"]),
            (["a", "b", "x/"], ["x/a", "x/b"]),
            (["--file", "a", "--file", "b"], ["a", "b"]),
            (["--file", "a", "b", "c"], ["a", "b", "c"]),
            (["--file", "a", "--file", "b", "--name", "x/"], ["x/a", "x/b"]),
        ):
            self.cluster.files.clear()
            self.assertEqual((self.dfs("put", *words)[0], sorted(self.cluster.files)), (0, names), words)
        self.cluster.files.clear()
        code, _, err = self.dfs("put", "a", "gone", "b", "x/")
        self.assertEqual((code, sorted(self.cluster.files)), (1, ["x/a", "x/b"]))
        self.assertIn("gone: cannot read it", err)

    def test_replace(self) -> None:
        """With --force files are replaced, one, several or a whole folder; but none of those that are given replaces
        another of them."""
        self.local("a", "x/a", "x/b")
        for words, names in (
            (["a"], ["a"]),
            (["a", "x/b", "r/"], ["r/a", "r/b"]),
            (["-r", "--skip-same", "x"], ["x/a", "x/b"]),
        ):
            self.cluster.files = dict.fromkeys(names, b"older")
            self.assertEqual(self.dfs("put", *words)[0], 4)
            self.assertEqual(self.dfs("put", "--force", *words)[0], 0)
            self.assertEqual((sorted(self.cluster.files), b"older" in self.cluster.files.values()), (names, False))
        code, _, err = self.dfs("put", "--force", "a", "x/a", "s/")
        self.assertEqual((code, self.cluster.files["s/a"]), (4, b"a"))
        self.assertIn("x/a: another source is called 's/a' too", err)

    def test_two_meanings(self) -> None:
        """What could mean two things stores nothing and names both lines."""
        self.local("a", "b", "photos/p")
        self.cluster.files["reports/x"] = b""
        for words, lines in (
            (["a", "b", "gone"], ["`dfs put a b gone/`"]),
            (["a", "photos"], ["`dfs put a --name=photos/`", "`dfs put --recursive --file=a --file=photos`"]),
            (["a", "reports"], ["`dfs put a reports/`", "`dfs put a --name=reports`"]),
            (["a", "/x/../y"], ["`dfs put a y`", "`dfs put a --name=/x/../y`"]),
            (["--file", "a", "--file", "b", "--name", "x"], ["--name=x/"]),
        ):
            code, _, err = self.dfs("put", *words)
            self.assertEqual((code, list(self.cluster.files)), (2, ["reports/x"]), words)
            for line in lines:
                self.assertIn(line, err)

    def test_folders(self) -> None:
        """A folder keeps its name, gets another, or goes into one; one of the two names may have a / at its end."""
        self.local("photos/p", "photos/x/q", "a")
        for words, names in (
            (["photos"], ["photos/p", "photos/x/q"]),
            (["photos/"], ["photos/p", "photos/x/q"]),
            (["photos", "album"], ["album/p", "album/x/q"]),
            (["photos", "album/"], ["album/photos/p", "album/photos/x/q"]),
            (["--file", "photos", "--name", "album/"], ["album/p", "album/x/q"]),
            (["a", "photos", "album/"], ["album/a", "album/photos/p", "album/photos/x/q"]),
        ):
            self.cluster.files.clear()
            self.assertEqual((self.dfs("put", "-r", *words)[0], sorted(self.cluster.files)), (0, names), words)

    def test_a_cluster_does_not_store_itself(self) -> None:
        """The folder of a local cluster, with its key, is named and left out."""
        self.local("a", "dfs-cluster/cluster.toml", "dfs-cluster/cluster.key", "dfs-cluster/chunk-1/data")
        code, _, err = self.dfs("put", "--recursive", ".", "backup")
        self.assertEqual((code, list(self.cluster.files)), (0, ["backup/a"]))
        self.assertIn("dfs-cluster is a local cluster and is left out", err)

    def test_pipe(self) -> None:
        """A pipe needs a name.  If nothing comes through it the file is stored, with a warning."""
        for content, warns in ((b"dump", False), (b"", True)):
            self.patch(sys, "stdin", io.TextIOWrapper(io.BytesIO(content)))
            code, out, error = self.dfs("put", "-", "shop.sql")
            self.assertEqual((code, self.cluster.files.pop("shop.sql")), (0, content))
            self.assertEqual(("has probably failed" in error, "has probably failed" in out), (warns, False))
        for words in (["-"], ["-", "x/"], ["--file", "-"]):
            code, _, err = self.dfs("put", *words)
            self.assertEqual((code, self.cluster.files), (2, {}))
            self.assertIn("`... | dfs put - NAME`", err)


class GetTests(CommandCase):
    """`dfs get` and `dfs cat`."""

    def test_places(self) -> None:
        """A file comes here, gets another name, or goes into a folder, which is made where it is not there."""
        self.cluster.files["r/a"] = b"1"
        os.mkdir("old")
        for words, path in (
            (["r/a"], "a"),
            (["r/a", "b"], "b"),
            (["r/a", "new/"], "new/a"),
            (["r/a", "old"], "old/a"),
            (["r/a", "."], "a"),
            (["-r", "r", "."], "r/a"),
            (["--name", "r/a", "--out", "old"], "old/a"),
            (["--name", "r/a", "--out", "other/"], "other/a"),
        ):
            self.assertEqual((self.dfs("get", *words)[0], self.there()), (0, {path: b"1"}), words)
            os.remove(path)
        self.assertIn("`dfs get --recursive r/ out`", self.dfs("get", "r", "out")[2])

    def test_several(self) -> None:
        """Names, patterns and folders; a file of exactly that name wins over a pattern, and --name is no pattern."""
        for name in ("r/a", "r/b", "r/c.x", "r/in/d", "s/a", "r/[a]"):
            self.cluster.files[name] = name.encode()
        for words, places in (
            (["r/a", "r/b"], {"a": b"r/a", "b": b"r/b"}),
            (["r/?", "o/"], {"o/a": b"r/a", "o/b": b"r/b"}),
            (["*/a", "o/"], {"o/r/a": b"r/a", "o/s/a": b"s/a"}),
            (["r/[a]", "o/"], {"o/[a]": b"r/[a]"}),
            (["-r", "r/i*", "o/"], {"o/in/d": b"r/in/d"}),
            (["-r", "r/in"], {"in/d": b"r/in/d"}),
            (["-r", "r/in", "o"], {"o/d": b"r/in/d"}),
            (["--name", "r/a", "--name", "r/b", "--out", "o"], {"o/a": b"r/a", "o/b": b"r/b"}),
        ):
            self.assertEqual((self.dfs("get", *words)[0], self.there()), (0, places), words)
            for path in places:
                os.remove(path)
        self.assertEqual(self.dfs("get", "--name", "r/?")[0], 3)

    def test_none_replaces_another(self) -> None:
        """Of two files that would have one place the first gets it; the other is told of, whatever is forced."""
        self.cluster.files.update({"r/a": b"1", "s/a": b"2"})
        code, _, err = self.dfs("get", "--force", "r/a", "s/a", "o/")
        self.assertEqual((code, self.there()), (4, {"o/a": b"1"}))
        self.assertIn("s/a: another source", err)

    def test_two_meanings(self) -> None:
        """A last name that is a file of the cluster and a folder here is refused with both lines."""
        self.cluster.files.update({"a": b"1", "o": b"2"})
        os.mkdir("o")
        code, _, err = self.dfs("get", "a", "o")
        self.assertEqual((code, self.there()), (2, {}))
        self.assertIn("`dfs get a --out=o`", err)
        self.assertIn("`dfs get a o --out=./`", err)

    def test_stdout(self) -> None:
        """`cat` writes one file after the other and nothing else; `get NAME -` writes one."""
        self.cluster.files.update({"a": b"1\n", "b": b"2\n"})
        self.assertEqual(self.dfs("cat", "a", "b"), (0, "1\n2\n", ""))
        self.assertEqual(self.dfs("cat", "*"), (0, "1\n2\n", ""))
        self.assertEqual(self.dfs("get", "a", "-"), (0, "1\n", ""))
        code, out, err = self.dfs("cat", "gone", "b")
        self.assertEqual((code, out), (3, "2\n"))
        self.assertIn("gone", err)


class NameTests(CommandCase):
    """`dfs ls`, `rm`, `mv` and `stat`."""

    def setUp(self) -> None:
        super().setUp()
        for name in ("a", "r/a", "r/b", "r/in/c", "r/in/d"):
            self.cluster.files[name] = name.encode()

    def test_list(self) -> None:
        """Without a name everything, as ever; of a folder one level, each folder once; with --recursive all of it."""
        for words, names in (
            ([], ["a", "r/a", "r/b", "r/in/c", "r/in/d"]),
            (["/"], ["a", "r/"]),
            (["r/"], ["r/a", "r/b", "r/in/"]),
            (["r"], ["r/a", "r/b", "r/in/"]),
            (["r/a", "a"], ["r/a", "a"]),
            (["r/*"], ["r/a", "r/b", "r/in/"]),
            (["--recursive", "r/"], ["r/a", "r/b", "r/in/c", "r/in/d"]),
            (["--limit", "1", "r/"], ["r/a"]),
        ):
            self.assertEqual(self.dfs("ls", *words), (0, "".join(f"{name}\n" for name in names), ""), words)
        self.assertEqual(self.dfs("ls", "gone/")[0], 3)
        self.assertIn("size", self.dfs("ls", "-l", "r/")[1].splitlines()[0])
        self.assertIn('{"name": "r/in/", "folder": true}', self.dfs("ls", "--json", "r/")[1])

    def test_delete(self) -> None:
        """All that are named go, and nothing else; a folder needs --recursive."""
        for words, code, gone in (
            (["a", "r/b"], 0, {"a", "r/b"}),
            (["--name", "a", "--name", "r/b"], 0, {"a", "r/b"}),
            (["r/*"], 0, {"r/a", "r/b"}),
            (["r/"], 3, set()),
            (["-r", "r/in", "a"], 0, {"r/in/c", "r/in/d", "a"}),
            (["a", "gone"], 3, {"a"}),
            (["-r", "/"], 2, set()),
            (["-r", ""], 2, set()),
        ):
            before = dict(self.cluster.files)
            self.assertEqual(
                (self.dfs("rm", *words)[0], before.keys() - self.cluster.files.keys()), (code, gone), words
            )
            self.cluster.files = before

    def test_rename(self) -> None:
        """A file or its copy gets a name or goes into a folder; several need a folder, and none replaces another."""
        for words, code, names in (
            (["a", "b"], 0, ["b", "r/a", "r/b", "r/in/c", "r/in/d"]),
            (["a", "s/"], 0, ["r/a", "r/b", "r/in/c", "r/in/d", "s/a"]),
            (["r/*", "s/"], 0, ["a", "r/in/c", "r/in/d", "s/a", "s/b"]),
            (["-r", "r/in", "s"], 0, ["a", "r/a", "r/b", "s/c", "s/d"]),
            (["-r", "r/in", "s/"], 0, ["a", "r/a", "r/b", "s/in/c", "s/in/d"]),
            (["--force", "a", "r/a", "s/"], 4, ["r/a", "r/b", "r/in/c", "r/in/d", "s/a"]),
            (["a", "r"], 2, None),
            (["r/", "s/"], 3, None),
            (["a", "r/b", "s"], 2, None),
            (["r/*", "s"], 2, None),
            (["-r", "r", "r/in/"], 2, None),
        ):
            before = dict(self.cluster.files)
            for verb, stays in (("mv", []), ("cp", before)):
                self.assertEqual(self.dfs(verb, *words)[0], code, words)
                self.assertEqual(sorted(self.cluster.files), sorted({*(names or before), *stays}), words)
                self.cluster.files = dict(before)

    def test_stat(self) -> None:
        """Each file that is named is shown."""
        self.assertEqual(self.dfs("stat", "a", "r/b")[1].count("file id"), 2)
        self.assertIn("`dfs ls r/`", self.dfs("stat", "r")[2])


class MarkerTests(CommandCase):
    """Folders that have a marker, as those of `dfs mkdir` and of S3 do."""

    def setUp(self) -> None:
        super().setUp()
        self.files = {"a": b"a", "empty/": b"", "r/": b"", "r/a": b"a", "r/in/": b"", "r/in/b": b"b"}
        self.cluster.files = dict(self.files)

    def test_never_the_marker_alone(self) -> None:
        """A command for files refuses the folder, changes nothing, and advises a command that exists."""
        for line, advice in {
            "mv r/ p/": "`dfs mv --recursive r/ p/`",
            "mv r/in/ p": "`dfs mv --recursive r/in/ p`",
            "mv empty/ p/": "`dfs mv --recursive empty/ p/`",
            "mv --name r/ --to p/": "`dfs mv --recursive r/ p/`",
            "mv r/ empty/ p/": "`dfs mv --recursive r/ p/`",
            "mv r empty p/": "`dfs mv --recursive r/ p/`",
            "cp r/ empty/ --to p/": "`dfs cp --recursive r/ p/`",
            "cp r/ p/": "`dfs cp --recursive r/ p/`",
            "rm r/": "`dfs rm --recursive r/`",
            "rm r/ r/in/": "`dfs rm --recursive r/`",
            "get r/": "`dfs get --recursive r/`",
            "cat r/": "`dfs ls r/`",
            "head r/": "`dfs ls r/`",
            "tail r": "`dfs ls r/`",
            "compose r/ all": "`dfs ls r/`",
        }.items():
            code, _, said = self.dfs(*line.split())
            self.assertEqual((code, self.cluster.files, self.there()), (3, self.files, {}), f"{line}: {said}")
            self.assertIn(advice, said)

    def test_recursive(self) -> None:
        """With --recursive the markers move with the files.  The summary says that the folder went into the target."""
        code, printed, _ = self.dfs("mv", "--recursive", "r/", "p/")
        self.assertEqual((code, printed.partition(":")[0]), (0, "r/ into p/"))
        self.assertEqual(sorted(self.cluster.files), ["a", "empty/", "p/r/", "p/r/a", "p/r/in/", "p/r/in/b"])

    def test_emptied(self) -> None:
        """`dfs rm` deletes the marker of a folder that is empty, also if the same command has emptied it."""
        self.assertEqual(self.dfs("rm", "empty/")[0], 0)
        self.assertEqual(self.dfs("rm", "r/", "r/a", "r/in/", "r/in/b")[0], 0)
        self.assertEqual(list(self.cluster.files), ["a"])
