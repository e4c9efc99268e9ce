"""Uploads of streams do not wait for one another."""

import io
from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from dfs.client.test.fakes import CHUNK, FakeCluster, sample
from dfs.runtime.errors import ThreadsStopped


class StreamTests(SynchronousTestCase):
    def test_a_thread_of_its_own(self) -> None:
        """A stream is read on a thread of its own, which ends with the upload: however many are quiet, the threads of
        the pool are there for the others."""
        cluster = FakeCluster()
        threads, pooled, executors = cluster.host.runtime.threads, [], []
        run, executor = threads.run, threads.serial_executor

        def note_run(function: Any, *arguments: Any) -> Any:
            pooled.append(function)
            return run(function, *arguments)

        def note_executor(name: str) -> Any:
            executors.append(executor(name))
            return executors[-1]

        self.patch(threads, "run", note_run)
        self.patch(threads, "serial_executor", note_executor)
        source = io.BufferedReader(io.BytesIO(sample(3 * CHUNK)))
        cluster.run(cluster.client.upload(source, "name", chunk_size=CHUNK))
        self.assertNotIn(source.read, pooled)
        (own,) = executors
        self.failureResultOf(own.run(source.read), ThreadsStopped)
