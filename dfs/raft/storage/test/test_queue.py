"""Writes of the log: their order, and how they are merged while a sync runs."""

import random
from typing import Any

from twisted.internet.defer import Deferred, succeed
from twisted.internet.task import Clock
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase

from dfs.raft.codec import encode_entry
from dfs.raft.core.types import HardState, Outgoing, Ready
from dfs.raft.messages import Entry, EntryKind, VoteReply
from dfs.raft.storage.queue import StorageQueue, merge
from dfs.raft.storage.segment import NoSpace
from dfs.raft.storage.storage import Write
from dfs.raft.test.shells import outcome


def entry(index: int, term: int = 1) -> Entry:
    return encode_entry(index, term, EntryKind.COMMAND, b"x", 0)


def ready(number: int, **changes: Any) -> Ready:
    empty: dict[str, Any] = dict.fromkeys(
        ("entries", "messages_now", "messages_after", "committed", "reads", "reads_lost", "entry_reads",
         "snapshots_wanted", "snapshot_messages"), ()
    )  # fmt: skip
    empty |= dict.fromkeys(("hard_state", "reset_to", "truncate_from", "unknown", "soft_state"))
    return Ready(**{**empty, "number": number, "commit_index": 0, **changes})


class MergeTests(SynchronousTestCase):
    """Successive Readys as one transaction."""

    def test_merge_equals_one_after_the_other(self) -> None:
        """R28: for random sequences of appends and truncations the merged write leaves the same log."""
        chance = random.Random(5)
        for _ in range(300):
            log = [entry(index) for index in range(1, 6)]
            start, readys = list(log), []
            for number in range(1, 6):
                cut = chance.randint(2, len(log) + 1)
                fresh = tuple(entry(cut + step, number + 1) for step in range(chance.randint(0, 3)))
                truncates = cut <= len(log)
                readys.append(ready(number, truncate_from=cut if truncates else None, entries=fresh))
                log[cut - 1 :] = fresh
            write = merge(readys)
            if write.truncate_from is not None:
                del start[write.truncate_from - 1 :]
            self.assertEqual([*start, *write.entries], log)

    def test_newest_vote(self) -> None:
        """R01: the newest term and vote of the batch are written."""
        write = merge([ready(1, hard_state=HardState(2, "a")), ready(2), ready(3, hard_state=HardState(3)), ready(4)])
        self.assertEqual(write, Write(HardState(3)))


class FakeExecutor:
    """Runs nothing by itself; ``calls`` wait for the test."""

    name = "fake"
    depth = 0

    def __init__(self) -> None:
        self.calls: list[tuple[Any, Deferred[Any]]] = []

    def run(self, function: Any, *arguments: Any) -> Deferred[Any]:
        done: Deferred[Any] = Deferred()
        self.calls.append((arguments, done))
        return done

    def stop(self) -> Deferred[None]:
        return succeed(None)


class FakeStorage:
    def write(self, write: Write) -> None:
        raise AssertionError("the fake executor does not run it")


class StorageQueueTests(SynchronousTestCase):
    """Order and batching of the writes."""

    def setUp(self) -> None:
        self.clock, self.executor = Clock(), FakeExecutor()
        self.events: list[Any] = []
        self.writes = StorageQueue(
            self.executor,  # type: ignore[arg-type]
            FakeStorage(),  # type: ignore[arg-type]
            self.clock,
            lambda found: self.events.append(found.number),
            lambda failure: self.events.append(failure.value),
            lambda: self.events.append("full"),
        )

    def test_next_batch_gathers_while_one_is_written(self) -> None:
        """R63: what comes while a sync runs is one batch after it, reported in order."""
        for number in range(1, 5):
            self.writes.submit(ready(number, entries=(entry(number),)))
        self.assertEqual(len(self.executor.calls), 1)
        self.assertEqual(self.events, [])
        self.executor.calls[0][1].callback(None)
        self.assertEqual(self.events, [1])
        self.assertEqual([found.index for found in self.executor.calls[1][0][0].entries], [2, 3, 4])
        self.executor.calls[1][1].callback(None)
        self.assertEqual(self.events, [1, 2, 3, 4])

    def test_messages_wait_for_earlier_writes(self) -> None:
        """R01: a Ready that writes nothing is reported only after the writes before it."""
        vote = (Outgoing("b", VoteReply(2, True, False)),)
        self.writes.submit(ready(1, hard_state=HardState(2, "b")))
        self.writes.submit(ready(2, messages_after=vote))
        self.writes.after_all(lambda: self.events.append("after"))
        self.assertEqual(self.events, [])
        self.executor.calls[0][1].callback(None)
        self.assertEqual(self.events, [1, 2, "after"])
        self.writes.submit(ready(3, messages_after=vote))
        self.assertEqual(self.events, [1, 2, "after", 3])

    def test_full_disk_is_tried_again(self) -> None:
        """R32: a full disk keeps the batch, says so, and writes it again a second later."""
        self.writes.submit(ready(1, entries=(entry(1),)))
        self.executor.calls[0][1].errback(Failure(NoSpace("full")))
        self.assertEqual(self.events, ["full"])
        self.clock.advance(1.0)
        self.assertEqual(self.executor.calls[1][0], self.executor.calls[0][0])
        self.assertEqual(self.writes.outstanding(), 1.0)
        self.executor.calls[1][1].callback(None)
        self.assertEqual(self.events, ["full", 1])

    def test_failure_is_final(self) -> None:
        """R27: any other failure is reported once and nothing is written again."""
        error = OSError("gone")
        self.writes.submit(ready(1, entries=(entry(1),)))
        self.executor.calls[0][1].errback(Failure(error))
        self.clock.advance(10.0)
        self.assertEqual(self.events, [error])
        self.assertEqual(len(self.executor.calls), 1)

    def test_stop_reports_nothing(self) -> None:
        """R62: after stop a write that ends is not reported, and whoever waits for quiet is told."""
        self.writes.submit(ready(1, entries=(entry(1),)))
        self.writes.submit(ready(2, entries=(entry(2),)))
        self.writes.stop()
        quiet = outcome(self.writes.when_idle())
        self.assertEqual(quiet, [])
        self.executor.calls[0][1].callback(None)
        self.assertEqual((self.events, quiet, len(self.executor.calls)), ([], [None], 1))
