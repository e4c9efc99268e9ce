"""Programs open ``dfs://`` by fsspec."""

import json
import subprocess
import sys
from pathlib import Path

from dfs.manual import pages
from dfs.mount.test.functional.mounts import MountCase
from dfs.test.functional.cluster import TIMEOUT
from dfs.test.functional.served import ServeCase

ROOT = Path(__file__).parents[3]

PROGRAM = """
import filecmp, os, sys
import duckdb, fsspec, pandas, pyarrow.dataset, pyarrow.fs
from dfs.client import blocking

fs = fsspec.filesystem("dfs")
url = fs.unstrip_protocol("t")
table = pandas.DataFrame({"n": range(1000), "text": [str(n) for n in range(1000)]})

table.to_parquet(f"{url}/a.parquet")
assert pandas.read_parquet("dfs://t/a.parquet", columns=["n"]).n.sum() == 499500
table.to_csv("dfs://t/a.csv.gz", index=False)
assert len(pandas.read_csv(f"{url}/a.csv.gz")) == 1000

pyarrow.dataset.write_dataset(pyarrow.Table.from_pandas(table), "t/parts", filesystem=fs, format="parquet")
assert pyarrow.dataset.dataset("t/parts", filesystem=fs).count_rows() == 1000

duckdb.register_filesystem(fs)
duckdb.sql("copy (select n + 1 as n, text from 'dfs://t/a.parquet') to 'dfs://t/b.parquet'")
assert duckdb.sql("select sum(n) from 'dfs://t/*.parquet'").fetchall() == [(1000000,)]
for mode in ("wb", "ab"):
    with fs.open("log", mode) as file:
        file.write(mode.encode())
fs.copy("log", "log-copy")
assert fs.cat("log") == fs.cat("log-copy") == b"wbab"
with fs.open("log", "ab") as file:
    assert (file.tell(), file.write(b"+"), file.tell()) == (4, 1, 5)
for _ in range(2):
    with fsspec.open("blockcache::dfs://log", blockcache={"cache_storage": "cache"}) as file:
        assert (file.seek(2), file.read()) == (2, b"ab+")

class Counting(fsspec.Callback):
    under_way = most = 0

    def branched(self, *paths):
        self.under_way += 1
        self.most = max(self.most, self.under_way)
        return fsspec.Callback()

    def relative_update(self, count=1):
        self.under_way -= count
        super().relative_update(count)

os.makedirs("up/empty")
sizes = {"none": 0, "small": 100, "medium": 200_000, "photo": 2_500_000, "large": 5_000_000}
for name, size in sizes.items():
    with open(f"up/{name}", "wb") as file:
        file.write(os.urandom(size))
fs.put("up", "tree", recursive=True, callback=(sent := Counting()))
fs.get("tree", "down", recursive=True, callback=(fetched := Counting()))
assert filecmp.cmpfiles("up", "down", sizes, shallow=False)[0] == list(sizes) and os.path.isdir("down/empty")
assert (sent.size, sent.value, fetched.size, fetched.value) == (7, 7, 7, 7) and fetched.most > 1
for transfer, error in (
    (lambda: fs.put(["up/small", "up/none"], ["tree/none", "tree/small"], mode="create"), FileExistsError),
    (lambda: fs.get(["tree/small", "tree/missing"], ["down/a", "down/b"]), FileNotFoundError),
):
    try:
        sys.exit(f"a transfer hid its failure: {transfer()}")
    except error:
        pass

with blocking.connect() as client:
    for remove in (lambda: fs.rm("spool", recursive=True), lambda: fs.mv("spool", "moved", recursive=True)):
        client.upload(b"x", "spool/a")
        client.folders.set_quota("spool", 9)
        remove()
        assert client.folders.usage("spool/") == [], "the quota outlived its folder"

    fs.mkdir("photos")
    fs.pipe("photos/a", b"a")
    for move in (
        lambda: fs.mv(["photos"], "pictures"),
        lambda: fs.mv(["photos"], ["pictures"], recursive=True),
    ):
        try:
            sys.exit(f"a move of a folder left its files behind: {move()}")
        except IsADirectoryError as error:
            assert "is a folder" in str(error) and not fs.exists("pictures"), error
    fs.mv("photos", "pictures", recursive=True)
    for info in reversed(list(client.list("pictures/"))):  # a marker is moved after its files
        client.rename(info.name, info.name.replace("pictures", "images"))
    assert [info.name for info in client.list("images/")] == ["images/", "images/a"]
    assert not fs.exists("photos") and not fs.exists("pictures")

    fs.pipe({f"job/new/{name}": b"" for name in ("_SUCCESS", "part-0", "part-1")})
    fs.cp_file = None  # which moves file by file
    fs.rename("job/new", "job/done")
    fs.mkdir("job/all")
    fs.mv("job/done", "job/all", recursive=True)
    fs.mkdir("job/empty")
    fs.mv("job/all/", "job/empty")
    del fs.cp_file
    assert fs.find("job") == [f"job/empty/done/{name}" for name in ("_SUCCESS", "part-0", "part-1")]
    assert fs.ls("job", detail=False) == ["job/empty"]

    fs.pipe({"job/more/part-1": b"1", "job/file": b""})
    client.folders.make("full")
    client.folders.set_quota("full", 1)
    fs.pipe("job/large/a", b"too much")
    for source, target, words in (
        ("job/more/", "job/empty/done", "recursive=True"),
        ("job/more", "job/file", "cannot replace"),
        ("job/large", "full/large", "quota"),
    ):
        try:
            sys.exit(f"{source} was moved: {fs.mv(source, target)}")
        except OSError as error:
            assert words in str(error) and fs.find(source), error
    fs.mv("job/more/", "job/empty/done", recursive=True)
    assert fs.cat("job/empty/done/part-1") == b"1" and len(fs.find("job/empty")) == 3

when = fs.modified("log").timestamp()
assert fs.info("log")["mtime"] == when
assert abs(pyarrow.fs.PyFileSystem(pyarrow.fs.FSSpecHandler(fs)).get_file_info("log").mtime.timestamp() - when) < 0.01

reader = fsspec.filesystem("dfs", login=sys.argv[1])
assert reader.size("t/a.parquet") == fs.size("t/a.parquet") and not reader.exists("t/none")
assert reader.ls("t/a.parquet", detail=False) == reader.find("t/a.parquet") == ["t/a.parquet"]
reader.get("t/a.parquet", "fetched", recursive=True)
assert len(pandas.read_parquet("fetched")) == 1000
for call, name in ((reader.ls, "t/parts"), (reader.exists, "log"), (lambda name: reader.put("up/*l*", name), "t/")):
    try:
        sys.exit(f"a user who may only read t/ got {call(name)}")
    except PermissionError:
        pass

mover = fsspec.filesystem("dfs", login=sys.argv[2])  # may move each file, but not all that the folder could hold
fs.pipe({"new/day/part-0": b"0", "new/day/part-1": b"1"})
for user, source, recursive in ((reader, "t/parts", False), (reader, "t/parts", True), (mover, "new/day", False)):
    try:
        sys.exit(f"{source} was moved: {user.mv(source, 'out/day', recursive=recursive)}")
    except PermissionError:
        assert fs.find(source) and not fs.exists("out")
mover.mv("new/day", "out/day", recursive=True)
assert fs.find("out") == ["out/day/part-0", "out/day/part-1"] and not fs.exists("new/day")
print(fs.find("t"))
"""

COLUMN = """
import os, re, subprocess, sys
from collections import Counter
import fsspec, pyarrow.parquet

def received(process):  # bytes, by the address of each of its sockets
    sockets = subprocess.check_output(["ss", "--tcp", "--info", "--processes", "--numeric", "--oneline"], text=True)
    found = re.findall(rf"(\\S+ +\\S+) +users:.*pid={process},.*bytes_received:(\\d+)", sockets)
    return Counter({" ".join(ends.split()): int(count) for ends, count in found})

numbers = pyarrow.array(memoryview(os.urandom(4_000_000)).cast("q").tolist())
table = pyarrow.table({name: numbers for name in "abcde"})
fs = fsspec.filesystem("dfs")
options = {"row_group_size": len(numbers) // 4, "use_dictionary": False, "compression": "none"}
pyarrow.parquet.write_table(table, "table", filesystem=fs, **options)

for process, path, system in ((os.getpid(), "table", fs), (sys.argv[2], f"{sys.argv[1]}/table", None)):
    before = received(process)
    assert pyarrow.parquet.read_table(path, columns=["c"], filesystem=system).equals(table.select(["c"]))
    print((received(process) - before).total() / numbers.nbytes)
"""


class ColumnTests(MountCase):
    def serve_new(self, *arguments, **settings):
        """Start servers that send every byte through a socket, where it can be counted."""
        return super().serve_new(*arguments, DFS_SHORT_CIRCUIT="off", **settings)

    def test_one_column(self) -> None:
        """One column of a Parquet file costs at most 1.3 times its bytes, by ``dfs://`` and on the mount."""
        folder, process = self.mount_process("mounted")
        costs = [float(line) for line in self.python(COLUMN, str(folder), str(process)).split()]
        self.assertEqual([1 <= cost <= 1.3 for cost in costs], [True, True], costs)


class FsspecTests(ServeCase):
    def test_fsspec(self) -> None:
        """fsspec's own tests for file systems pass, and pandas, pyarrow and DuckDB read and write."""
        self.serve_new(3)
        reader = self.dfs("user", "add", "anna", "--allow", "t/:read")
        denial = {"Effect": "Deny", "Action": "s3:DeleteObject", "Resource": "arn:aws:s3:::new/day/keep*"}
        policy = Path(self.folder, "keep.json")
        policy.write_text(json.dumps({"Version": "2012-10-17", "Statement": [denial]}))
        self.dfs("user", "policy", "keep", "--file", str(policy))
        rights = "--allow=new/:all", "--allow=out/:all", "--policy=keep"
        found = self.python(PROGRAM, reader.strip(), self.dfs("user", "add", "ben", *rights).strip())
        self.assertEqual(found, "['t/a.csv.gz', 't/a.parquet', 't/b.parquet', 't/parts/part-0.parquet']\n")

        example = pages.section((ROOT / "doc" / "data.md").read_text("utf-8"), "by-fsspec").split("```")[1]
        Path(self.folder, "table.csv").write_text("day\n1\n")
        self.python(example.removeprefix("python"))

        tests = ROOT / "dfs" / "fsspec" / "test" / "abstract.py"
        # Each of the many tests has a limit.  One that hangs ends the run, and its stack is printed.
        limit = "-o", f"faulthandler_timeout={TIMEOUT}", "-o", "faulthandler_exit_on_timeout=true"
        done = subprocess.run(
            [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", *limit, "--basetemp", "local", str(tests)],
            env=self.environment,
            cwd=self.folder,
            capture_output=True,
            text=True,
            check=False,
        )
        self.assertEqual(done.returncode, 0, done.stdout[-5000:] + done.stderr)
