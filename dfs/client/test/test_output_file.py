"""A file that is written as a local one."""

import gc
import io
import os
import threading
from collections.abc import AsyncIterator
from contextlib import ExitStack
from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from dfs.client import api, blocking
from dfs.client.errors import FileNotStored
from dfs.client.threaded.output_file import MAX_QUEUED_PIECES, PIECE_LENGTH, OutputFile
from dfs.protocol.errors import FileExists


class FakeClient:
    """Stands for a :class:`dfs.client.api.Client`; keeps what was published."""

    def __init__(self) -> None:
        self.files: dict[str, bytes] = {}
        self.taken = 0
        self.options: dict[str, Any] = {}
        self.given_up = threading.Event()

    async def close(self) -> None:
        """Nothing is open."""

    async def upload(self, source: bytes | AsyncIterator[bytes], name: str, **options: Any) -> None:
        self.options = options
        if isinstance(source, bytes):
            self.files[name] = source
            return
        pieces = []
        try:
            async for piece in source:
                pieces.append(piece)
                self.taken += len(piece)
                if name == "taken":
                    raise FileExists("it is taken")
        except Exception:
            self.given_up.set()
            raise
        self.files[name] = b"".join(pieces)


class OutputFileTests(SynchronousTestCase):
    """`BlockingClient.create`."""

    def setUp(self) -> None:
        self.cluster = FakeClient()
        self.patch(api, "connect", lambda meta, reactor: self.cluster)
        self.client = blocking.connect("host:1")

    def test_published_when_closed(self) -> None:
        """A file of any length appears with ``close``, and not before."""
        for size in (0, 10, PIECE_LENGTH, 9 * PIECE_LENGTH + 7):
            data = os.urandom(size)
            with self.client.create("a", replace=True) as file:
                file.write(data[:5])
                file.write(data[5:])
                self.assertEqual((file.tell(), self.cluster.files), (size, {}))
            self.assertEqual((self.cluster.files.pop("a"), self.cluster.options), (data, {"replace": True}))

    def test_memory(self) -> None:
        """A writer waits for the upload: no more than a few pieces are held."""
        with self.client.create("a") as file:
            for _ in range(3 * MAX_QUEUED_PIECES):
                file.write(bytes(PIECE_LENGTH))
                self.assertLessEqual(file.tell() - self.cluster.taken, (MAX_QUEUED_PIECES + 1) * PIECE_LENGTH)

    def test_left_by_exception(self) -> None:
        """Nothing is published when an exception leaves the ``with``, whatever stands between it and the file."""
        wrappers = (lambda file: file, io.BufferedWriter, io.TextIOWrapper)
        for wrap in wrappers:
            for size in (1, 2 * PIECE_LENGTH):
                with self.assertRaises(KeyError), wrap(self.client.create("a")) as file:
                    file.write("x" * size if wrap is io.TextIOWrapper else b"x" * size)
                    raise KeyError
        self.assertEqual(self.cluster.files, {})
        self.assertTrue(self.cluster.given_up.is_set())
        self.assertEqual(len(self.flushWarnings()), 4)  # the wrappers called close()

    def test_closed_by_another_exit(self) -> None:
        """A close() that stores nothing names the file in a warning; commit() and the file's own ``with`` store it."""
        for end in (OutputFile.close, OutputFile.commit, lambda file: file.__exit__(None, None, None)):
            with self.assertRaises(KeyError), ExitStack() as job:
                log = self.client.create("job.log")
                job.callback(end, log)
                log.write(b"failed")
                raise KeyError
            said = [(each["category"], "'job.log' was not stored" in each["message"]) for each in self.flushWarnings()]
            expected = (None, [(FileNotStored, True)]) if end is OutputFile.close else (b"failed", [])
            self.assertEqual((self.cluster.files.pop("job.log", None), said), expected)

    def test_closed_in_a_handler(self) -> None:
        """An exception that is handled keeps no file from being published."""
        file = self.client.create("a")
        try:
            raise KeyError
        except KeyError:
            file.close()
            with self.client.create("b"):
                pass
        self.assertEqual(sorted(self.cluster.files), ["a", "b"])

    def test_dropped(self) -> None:
        """A file that is never closed is never published, and its bytes are given up."""
        for wrap in (lambda file: file, io.TextIOWrapper):
            self.cluster.given_up.clear()
            file: Any = self.client.create("a")
            file.write(bytes(PIECE_LENGTH))
            file = wrap(file)
            del file
            gc.collect()
            self.assertTrue(self.cluster.given_up.wait(10.0))
            self.assertIn(FileNotStored, [each["category"] for each in self.flushWarnings()])
        self.assertEqual(self.cluster.files, {})

    def test_refused(self) -> None:
        """What ends the upload is raised by a later ``write`` or by ``close``, and never waits for room."""
        file = self.client.create("taken")
        with self.assertRaises(FileExists):
            for _ in range(3 * MAX_QUEUED_PIECES):
                file.write(bytes(PIECE_LENGTH))
        self.assertRaises(ValueError, file.write, b"x")
        file.close()
        self.assertIn("a write failed", self.flushWarnings()[0]["message"])
        file = self.client.create("taken")
        file.write(bytes(PIECE_LENGTH))
        self.assertRaises(FileExists, file.close)

    def test_held(self) -> None:
        """A file of a transaction is published by ``commit``, not by ``close``."""
        file: OutputFile = self.client.create("a")
        file.held = True
        file.write(b"x")
        file.close()
        self.assertEqual(self.cluster.files, {})
        file.commit()
        self.assertEqual(self.cluster.files, {"a": b"x"})

    def test_forked(self) -> None:
        """A child cannot publish what its parent writes, by accident or not."""
        file = self.client.create("a")
        file.write(b"x")
        child = os.fork()
        if not child:
            try:
                file.close()
            except ValueError:
                os._exit(7)
            os._exit(1)
        self.assertEqual(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]), 7)
        file.close()
        self.assertEqual(self.cluster.files, {"a": b"x"})
