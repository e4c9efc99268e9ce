"""Many files with one call: each is told of, what fails is alone, what is there is passed over."""

import re
from collections.abc import AsyncIterator, Callable, Iterable
from typing import Any

from twisted.internet.defer import CancelledError, Deferred
from twisted.trial.unittest import SynchronousTestCase

from dfs.client.download.download import partial_path
from dfs.client.errors import BadRequest, DFSError, LocalFileChanged, LocalFileError, OutputExists
from dfs.client.folders import under
from dfs.client.many_files import in_flight, many
from dfs.client.many_files.many import Ended, Pair
from dfs.client.many_files.trees import relative_path
from dfs.client.small.write_files import Write, write_files
from dfs.client.test.fakes import CHUNK, FakeCluster, sample
from dfs.protocol import messages as m
from dfs.protocol.errors import FileExists, FileNotFound, Unavailable
from dfs.protocol.limits import MAX_MEDIUM, MAX_SMALL

FILES = {"a": b"1", "b/c": b"", "b/d": sample(MAX_SMALL), "big": sample(3 * CHUNK + 1), **{
    f"many/{number}": sample(100, number) for number in range(100)
}}  # fmt: skip


class ManyCase(SynchronousTestCase):
    def setUp(self) -> None:
        self.cluster = FakeCluster()
        self.metadata = self.cluster.metadata
        self.ended: list[Ended] = []
        for name, data in FILES.items():
            self.cluster.host.disk.make_folders(f"/src/{name}".rpartition("/")[0])
            self.cluster.write_file(f"/src/{name}", data)

    def upload(self, names: Iterable[str] = FILES, skip_same: bool = False, **options: Any) -> dict[str, Ended]:
        async def pairs() -> AsyncIterator[Pair]:
            for name in names:
                yield Pair(f"/src/{name}", f"tree/{name}")

        self.ended = []
        trees = self.cluster.client.trees
        work = trees.upload(pairs(), self.ended.append, chunk_size=CHUNK, skip_same=skip_same, **options)
        self.cluster.run(work)
        return {end.name.removeprefix("tree/"): end for end in self.ended}

    def download(
        self,
        out: str = "/out",
        skip_same: bool = False,
        force: bool = False,
        real: dict[str, str] | None = None,
        sync: bool = False,
    ) -> dict[str, Ended]:
        self.ended = []
        links = real or {}
        work = self.cluster.client.trees.download(
            "tree",
            out,
            self.ended.append,
            skip_same=skip_same,
            force=force,
            sync=sync,
            real_path=lambda path: links.get(path, path),
        )
        self.cluster.run(work)
        return {end.name.removeprefix("tree/"): end for end in self.ended}

    def differing(self) -> list[str]:
        """Files that did not come back as they were."""
        return [name for name, data in FILES.items() if self.cluster.read_file(f"/out/{name}") != data]

    def errors(self, ended: dict[str, Ended]) -> dict[str, DFSError]:
        return {name: end.error for name, end in ended.items() if end.error is not None}


class UploadManyTests(ManyCase):
    def test_all(self) -> None:
        """Files small, empty and large are stored and told of once; the small ones share their requests (S45)."""
        ended = self.upload()
        self.assertEqual(
            {name: (end.size, end.skipped, end.error) for name, end in ended.items()},
            {name: (len(data), False, None) for name, data in FILES.items()},
        )
        self.assertEqual(len(self.ended), len(FILES))
        self.assertLess(len(self.metadata.of(m.ReserveUploads)), len(FILES) / 4)
        self.assertEqual(self.errors(self.download()), {})
        self.assertEqual(self.differing(), [])

    def test_medium_files(self) -> None:
        """Files above 64 KiB go side by side too.  A second run finds them stored, unless their bytes differ."""
        names, trees = [f"medium-{number}" for number in range(8)], self.cluster.client.trees
        for number, name in enumerate(names):
            self.cluster.write_file(f"/src/{name}", sample(MAX_SMALL + 1, number))
        pairs, before = [Pair(f"/src/{name}", name) for name in names], self.cluster.world.clock.now
        self.cluster.run(trees.upload([Pair("/src/medium-0", "alone")], self.ended.append))
        between = self.cluster.world.clock.now
        self.cluster.run(trees.upload(pairs, self.ended.append))
        self.assertLess(self.cluster.world.clock.now - between, 3 * (between - before))
        self.cluster.write_file("/src/medium-0", sample(MAX_SMALL + 1, 9))
        self.ended = []
        self.cluster.run(trees.upload(pairs, self.ended.append))
        errors = {end.name: type(end.error) for end in self.ended if end.error}
        self.assertEqual((len(self.ended), errors), (8, {"medium-0": FileExists}))

    def test_failures_are_alone(self) -> None:
        """A name that is taken and a file that cannot be read fail alone; the rest is stored, and what a large file's
        manifest remembers is found (S46, S40)."""
        self.upload(["a", "big"])
        ended = self.upload([*FILES, "missing"])
        errors = self.errors(ended)
        self.assertEqual({name: type(error) for name, error in errors.items()}, {
            "a": FileExists, "missing": LocalFileError,
        })  # fmt: skip
        self.assertEqual(len(ended), len(FILES) + 1)

    def test_copies_are_the_same(self) -> None:
        """A file that was copied or composed within the cluster, whole or in parts, is passed over both ways where it
        has the same bytes, and only there."""
        self.upload(["a", "big", "b/d"])
        for name in ("a", "b/d", "big"):
            data = FILES[name]
            cut = len(data) // 3
            parts = [(0, cut), (cut, None)] if cut else [(0, None)]
            sources = tuple(m.Source(f"tree/{name}", 0, offset, length) for offset, length in parts)
            operation = m.Operation(bytes(16), 1, 1)
            self.metadata._ComposeFile(m.ComposeFile(operation, f"tree/new-{name}", sources, 0, None))
            self.cluster.host.disk.make_folders(f"/src/new-{name}".rpartition("/")[0])
            self.cluster.write_file(f"/src/new-{name}", data)
        names = ["new-a", "new-b/d", "new-big"]
        self.assertEqual({(end.error, end.skipped) for end in self.upload(names, True).values()}, {(None, True)})
        self.assertEqual(self.errors(self.download()), {})
        self.assertEqual({(end.error, end.skipped) for end in self.download(skip_same=True).values()}, {(None, True)})
        for name in names:
            self.cluster.host.disk.flip_bits(f"/src/{name}", 0)
        self.assertEqual(sorted(self.errors(self.upload(names, True))), names)

    def test_a_file_that_changes(self) -> None:
        """A small file that is written to while it is read fails alone, and no half of it is stored (S40)."""
        disk = self.cluster.host.disk
        opened = disk.open

        def open_late(path: str, *arguments: bool, **options: bool) -> Any:
            if path == "/src/many/7" and not options.get("writable", True):
                self.cluster.write_file(path, b"half")
            return opened(path, *arguments, **options)

        self.patch(disk, "open", open_late)
        errors = self.errors(self.upload())
        self.assertEqual({name: type(error) for name, error in errors.items()}, {"many/7": LocalFileChanged})
        created = [part.name for request in self.metadata.of(m.ReserveUploads) for part in request.uploads]
        self.assertNotIn("tree/many/7", created)

    def test_again(self) -> None:
        """A run that is repeated sends what is missing and passes over what is there with the same bytes (S40); other
        bytes under a name are an error, never replaced."""
        self.upload(["a", "big", "many/3"])
        self.cluster.write_file("/src/many/3", sample(100, 99))
        self.metadata.asked.clear()
        ended = self.upload(skip_same=True)
        self.assertEqual({name for name, end in ended.items() if end.skipped}, {"a", "big"})
        self.assertEqual(list(self.errors(ended)), ["many/3"])
        created = [part.name for request in self.metadata.of(m.ReserveUploads) for part in request.uploads]
        self.assertNotIn("tree/a", created)

    def test_two_at_once(self) -> None:
        """What another run stored after this one had looked is as good as uploaded, too, if its bytes are the same."""
        self.upload(["a", "big", "many/3"])
        self.cluster.write_file("/src/many/3", sample(100, 99))
        for name in ("a", "big", "many/3"):
            self.cluster.context = self.cluster.new_context(state_folder=f"/state-{name[0]}")
            self.metadata.faults[m.OpenFiles] = [FileNotFound("not yet")]
            end = self.upload([name], skip_same=True)[name]
            self.assertEqual((end.skipped, type(end.error)), (False, FileExists) if "/" in name else (True, type(None)))

    def test_again_with_more_copies(self) -> None:
        """What is there with fewer copies than are wanted now is not passed over, be it small or large (S40)."""
        self.upload(["a", "big"], replication=1)
        errors = self.errors(self.upload(["a", "big"], skip_same=True))
        self.assertEqual({name: type(error) for name, error in errors.items()}, {"a": FileExists, "big": FileExists})
        ended = self.upload(["a", "big"], skip_same=True, replace=True)
        self.assertEqual({name: (end.skipped, end.error) for name, end in ended.items()}, {
            "a": (False, None), "big": (False, None),
        })  # fmt: skip
        self.assertTrue(all(end.skipped for end in self.upload(["a", "big"], skip_same=True).values()))

    def test_cluster_is_gone(self) -> None:
        """When the cluster does not answer any more the run ends, not each file after its own patience."""
        self.metadata.faults = {m.ReserveUploads: [Unavailable("nobody leads")] * 1000}
        self.assertRaises(Unavailable, self.upload)
        self.assertLess(len(self.ended), len(FILES))


class SideBySideTests(SynchronousTestCase):
    """Files above MAX_SMALL: eight of SIZE bytes, with a budget that has room for three."""

    SIZE = 2 * MAX_SMALL

    def setUp(self) -> None:
        self.cluster = FakeCluster()
        self.trees = self.cluster.client.trees
        self.disk = self.cluster.host.disk
        self.disk.make_folders("/src")
        self.files = {str(number): sample(self.SIZE, number) for number in range(8)}
        for name, content in self.files.items():
            self.cluster.write_file(f"/src/{name}", content)
        self.pairs = [Pair(f"/src/{name}", f"tree/{name}") for name in self.files]
        self.ended: list[Ended] = []
        self.begun: set[str] = set()  # the local files that were opened
        self.most = 0  # files that were begun and had not ended

        opened = self.disk.open

        def open_counted(path: str, *arguments: bool, **options: bool) -> Any:
            if path.startswith(("/src/", "/out/")):
                self.begun.add(path)
                self.most = max(self.most, len(self.begun) - len(self.ended))
            return opened(path, *arguments, **options)

        self.patch(self.disk, "open", open_counted)
        self.wide_window = self.patch(in_flight, "FIRST_WINDOW", 16)

    def leave_room_for_three(self) -> None:
        self.patch(in_flight, "MAX_BYTES", (16 + in_flight.READ_AHEAD) * MAX_SMALL + 3 * self.SIZE)

    def upload(self, **options: Any) -> int:
        """Upload the files, and return how many were in flight at most."""
        return self.counted(self.trees.upload(self.pairs, self.ended.append, **options))

    def download(self, **options: Any) -> int:
        """Download the files, and return how many were in flight at most."""
        most = self.counted(self.trees.download("tree", "/out", self.ended.append, real_path=str, **options))
        self.assertEqual({name: self.cluster.read_file(f"/out/{name}") for name in self.files}, self.files)
        return most

    def counted(self, work: Any) -> int:
        self.ended.clear()
        self.begun.clear()
        self.most = 0
        self.cluster.run(work)
        return self.most

    def errors(self) -> dict[str, type[DFSError]]:
        return {end.name: type(end.error) for end in self.ended if end.error}

    def batched(self) -> set[str]:
        return {part.name for request in self.cluster.metadata.of(m.ReserveUploads) for part in request.uploads}

    def test_large_files(self) -> None:
        """Files of several chunks go side by side, both ways."""
        self.assertEqual((self.upload(chunk_size=CHUNK), self.download()), (8, 8))

    def test_window(self) -> None:
        """Downloads begin two at a time.  They become more while they are quick, and never while they are slow."""
        self.wide_window.restore()
        self.upload()
        self.assertGreater(self.download(), 3)
        for server in self.cluster.servers.values():
            server.heads_after = in_flight.MAX_FILE_SECONDS
        began = self.cluster.world.clock.now
        self.assertEqual(self.download(force=True), 2)
        self.assertGreater(self.cluster.world.clock.now - began, 7 * in_flight.MAX_FILE_SECONDS)  # one by one

    def test_bytes_of_medium_files(self) -> None:
        """No more medium files are read or written than the budget has room for, also not ahead of their turn."""
        self.leave_room_for_three()
        self.assertEqual((self.upload(), self.download()), (3, 3))

    def test_bytes_of_large_files(self) -> None:
        """No more large files are in flight than the budget has room for."""
        self.leave_room_for_three()
        self.assertEqual((self.upload(chunk_size=CHUNK), self.download()), (3, 3))

    def test_beyond_the_budget(self) -> None:
        """A file that is larger than the whole budget goes alone."""
        self.patch(in_flight, "MAX_BYTES", (16 + in_flight.READ_AHEAD + 1) * MAX_SMALL)
        self.assertEqual((self.upload(chunk_size=CHUNK), self.download()), (1, 1))

    def test_parallel(self) -> None:
        """``parallel`` bounds the chunks of all files together: with four, two files of two chunks are in flight."""
        self.assertEqual((self.upload(chunk_size=CHUNK, parallel=4), self.download(parallel=4)), (2, 2))

    def test_longest_medium_file(self) -> None:
        """A file of MAX_MEDIUM bytes goes in a batch, and one with a byte more is an upload of its own."""
        self.pairs = self.pairs[:2]
        self.cluster.write_file("/src/0", bytes(MAX_MEDIUM))
        self.cluster.write_file("/src/1", bytes(MAX_MEDIUM + 1))
        self.upload()
        self.assertEqual(self.errors(), {})
        self.assertEqual(self.batched(), {"tree/0"})

    def test_progress(self) -> None:
        """The progress ends at the bytes of all files, both ways."""
        for transfer in (self.upload, self.download):
            shown: list[Any] = []
            transfer(progress=shown.append)
            self.assertEqual(shown[-1].done, 8 * self.SIZE)

    def test_changed_while_it_waits(self) -> None:
        """A file that grows, shrinks or goes while it waits for room is taken as it is at its turn."""
        self.leave_room_for_three()
        self.files |= {"5": sample(5 * self.SIZE), "6": b"short"}

        def change(end: Ended) -> None:
            if not self.ended:
                self.cluster.write_file("/src/5", self.files["5"])
                self.cluster.write_file("/src/6", self.files["6"])
                self.disk.unlink("/src/7")
            self.ended.append(end)

        self.counted(self.trees.upload(self.pairs, change))
        self.assertEqual(self.errors(), {"tree/7": LocalFileError})
        self.assertEqual(self.batched() & {"tree/5", "tree/6"}, {"tree/6"})
        del self.files["7"]
        self.download()

    def test_cancelled(self) -> None:
        """A run that is cancelled begins none of the files that wait for room, and the next run completes it."""
        self.leave_room_for_three()
        running = Deferred.fromCoroutine(self.trees.upload(self.pairs, self.ended.append, chunk_size=CHUNK))
        self.cluster.world.run_until(lambda: len(self.begun) >= 3)
        running.cancel()
        self.assertRaises(CancelledError, self.cluster.world.run_until, running, 60)
        self.assertEqual(self.ended, [])
        self.assertLess(len(self.begun), 8)
        self.upload(chunk_size=CHUNK)
        self.assertEqual(self.errors(), {})
        self.download()

    def test_present_files_are_not_fetched(self) -> None:
        """A medium file that is there already is skipped or refused before its bytes are fetched."""
        self.upload()
        self.download()
        self.cluster.events.clear()
        self.download(skip_same=True)
        self.assertEqual([end.skipped for end in self.ended], [True] * 8)
        self.download()
        self.assertEqual(list(self.errors().values()), [OutputExists] * 8)
        self.assertEqual(set(self.cluster.events), {"ListFiles"})


class DownloadManyTests(ManyCase):
    def setUp(self) -> None:
        super().setUp()
        self.upload()

    def test_again(self) -> None:
        """What is there is an error, or with the same bytes passed over, or overwritten where that is asked for."""
        self.download()
        self.assertEqual({type(error) for error in self.errors(self.download()).values()}, {OutputExists})
        self.cluster.write_file("/out/a", b"other")
        self.cluster.host.disk.unlink("/out/big")
        ended = self.download(skip_same=True)
        self.assertEqual(list(self.errors(ended)), ["a"])
        self.assertEqual([name for name, end in ended.items() if not end.skipped and end.error is None], ["big"])
        self.assertEqual(self.errors(self.download(force=True)), {})
        self.assertEqual(self.differing(), [])

    def test_durable(self) -> None:
        """With ``sync`` a power cut right after the end loses nothing, not even of files that an earlier run without it
        had left there."""
        self.download()
        for name in ("a", "big"):
            self.cluster.host.disk.unlink(f"/out/{name}")
        self.assertEqual(self.errors(self.download(skip_same=True, sync=True)), {})
        self.cluster.host.crash()
        self.assertEqual(self.differing(), [])

    def test_durable_by_default(self) -> None:
        """A power cut right after a plain download loses nothing."""
        self.cluster.run(self.cluster.client.trees.download("tree", "/out", self.ended.append, real_path=str))
        self.cluster.host.crash()
        self.assertEqual(self.differing(), [])

    def test_files_share_syncs(self) -> None:
        """Small files are synced in groups, which are larger than the number of files in flight."""
        groups = []

        def write(disk: Any, writes: list[Write], sync: bool) -> object:
            groups.append(len(writes))
            return write_files(disk, writes, sync)

        self.patch(many, "write_files", write)
        self.assertEqual(self.errors(self.download(sync=True)), {})
        self.assertGreater(max(groups), 100)

    def test_bad_replica(self) -> None:
        """A replica with other bytes is not believed: the file comes from another one, and the bad one is reported
        (S11)."""
        self.cluster.servers["chunk-1"].served = lambda data: bytes(len(data))
        self.assertEqual(self.errors(self.download()), {})
        self.assertEqual(self.differing(), [])
        self.assertEqual({report.node for report in self.metadata.of(m.ReportCorrupt)}, {"chunk-1"})

    def test_replica_without_an_end(self) -> None:
        """A server that announces and sends more than was committed is stopped at the first block beyond it, and not
        believed until memory is full (S11, S43)."""
        self.cluster.servers["chunk-1"].served = lambda data: data + bytes(4 << 20)
        self.assertEqual(self.errors(self.download()), {})
        self.assertEqual(self.differing(), [])
        batches = [event for event in self.cluster.events if re.fullmatch(r"get \d+ together at chunk-1", event)]
        stopped = [event for event in self.cluster.events if event == "refuse chunk-1"]
        self.assertGreaterEqual(len(stopped), len(batches))
        self.assertGreater(len(batches), 0)

    def test_left_over_part(self) -> None:
        """What a download that was killed left under its temporary name is no hindrance, and nothing is half (S41)."""
        info = self.metadata.file("tree/a").info
        assert info is not None
        self.cluster.host.disk.make_folders("/out")
        self.cluster.write_file(partial_path("/out/a", info.file_id), b"???")
        self.assertEqual(self.errors(self.download()), {})
        self.assertEqual(self.cluster.read_file("/out/a"), b"1")
        self.assertFalse([name for name in self.cluster.host.disk.list_folder("/out") if "part" in name])

    def test_names_that_lead_out(self) -> None:
        """A name with .., an empty part or a link on its way has no place in the folder; the others come (S44)."""
        for name in ("../up", "x/../../up", "x//y", ".", "x/./y"):
            self.cluster.store(f"tree/{name}", b"evil")
        self.cluster.store("tree/link/x", b"evil")
        errors = self.errors(self.download(real={"/out/link": "/etc"}))
        self.assertEqual(sorted(errors), sorted(["../up", "x/../../up", "x//y", ".", "x/./y", "link/x"]))
        self.assertTrue(all(isinstance(error, LocalFileError) for error in errors.values()))
        self.assertFalse(self.cluster.host.disk.exists("/up"))
        self.assertEqual(self.cluster.read_file("/out/a"), b"1")

    def after_the_first(self, name: str, target: str) -> Callable[[Ended], None]:
        """Hears what became of files, and when it was told of one renames another."""

        def told(end: Ended) -> None:
            if not self.ended:
                self.metadata.rename(name, target)
            self.ended.append(end)

        self.ended = []
        return told

    def test_replaced_meanwhile(self) -> None:
        """A file that another one replaced after it was listed comes with the other's bytes: its name was there
        throughout."""
        self.cluster.store("next", b"next")
        last = f"tree/{max(FILES)}"
        told = self.after_the_first("next", last)
        trees = self.cluster.client.trees
        self.cluster.run(trees.download("tree", "/out", told, parallel=1, real_path=lambda path: path))
        self.assertEqual([end.error for end in self.ended], [None] * len(FILES))
        self.assertEqual(self.cluster.read_file(f"/out/{max(FILES)}"), b"next")

    def test_renamed_out_of_a_tree_that_goes(self) -> None:
        """A file that is renamed out of a folder while that is removed is not removed with it."""
        last = f"tree/{max(FILES)}"
        told = self.after_the_first(last, "kept")
        self.cluster.run(self.cluster.client.trees.delete("tree", told, parallel=1))
        self.assertEqual([file.info.name for file in self.metadata.files.values() if file.info], ["kept"])

    def test_renamed(self) -> None:
        """Every file of a tree goes to the same place below the new name; a name that is taken is told of and kept,
        unless it is to be replaced."""
        self.cluster.store("new/a", b"taken")
        trees = self.cluster.client.trees
        self.ended = []
        self.cluster.run(trees.rename("tree", "new", self.ended.append))
        self.assertEqual([end.name for end in self.ended if end.error], ["tree/a"])
        self.cluster.run(trees.rename("tree", "new", self.ended.append, replace=True))
        names = [file.info.name for file in self.metadata.files.values() if file.info]
        self.assertEqual(sorted(names), sorted(f"new/{name}" for name in FILES))

    def test_renamed_within_itself(self) -> None:
        """A tree that was renamed into itself would be listed, and renamed, for ever."""
        for target in ("tree/sub", "", "tree"):
            work = self.cluster.client.trees.rename("tree", target, self.ended.append)
            self.assertRaises(BadRequest, self.cluster.run, work)
        self.assertRaises(BadRequest, self.cluster.run, self.cluster.client.trees.rename("", "all", self.ended.append))

    def test_relative_paths(self) -> None:
        """The prefix ends at a slash: a tree has no part in names that only begin alike."""
        self.assertEqual((under("a"), under("a/"), under("")), ("a/", "a/", ""))
        self.assertEqual(relative_path("a/b/c", "a"), "b/c")
        self.assertRaises(LocalFileError, relative_path, "/etc/passwd", "")
