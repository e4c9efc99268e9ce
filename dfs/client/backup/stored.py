"""Runs a mirror to its stored target, and tests a target for the leader.  `dfs serve` does both."""

from attrs import evolve

from dfs.client.backup.options import MirrorOptions, Setup
from dfs.client.backup.probe import probe
from dfs.client.backup.repository.runner import RepositoryRunner
from dfs.client.backup.rounds.whole import MirrorRunner
from dfs.client.base import BaseClient
from dfs.client.results import RoundResult
from dfs.health.words import shell_word
from dfs.protocol.messages import TargetVerdict
from dfs.runtime.concurrency import pause
from dfs.runtime.errors import CommandFailed
from dfs.runtime.interfaces import Runtime

REPORT_INTERVAL = 2.0


async def run_mirror(setup: Setup, options: MirrorOptions, machine: str = "") -> RoundResult:
    """Run a mirror to the target of its options, or to the stored one if that is "".  The options' limit and interval
    take the place of the stored ones.  Raises DFSError, CommandFailed, UsageError.

    :param machine: that of the `dfs serve` which runs it.
    """
    if options.target:
        return await MirrorRunner(setup, options).run()

    async with setup.folder_cluster() as client:
        opened = await client.mirrors.open_target(options.name, machine)
    if opened.is_served and not machine:
        word = shell_word(options.name)
        hint = f"to copy the waiting changes at once, run `dfs mirror change {word} --now`"
        raise CommandFailed(f"`dfs serve` runs the mirror {options.name} already", hint)

    target = opened.target
    interval = options.interval
    if interval is None and target.interval_ms is not None:
        interval = target.interval_ms / 1000
    options = evolve(options, target=target.address, limit=options.limit or target.limit or None, interval=interval)
    runner = RepositoryRunner if target.is_repository else MirrorRunner
    return await runner(setup.with_stored(target, opened.secrets), options).run()


async def run_test(setup: Setup, number: int) -> None:
    """Test the target that the leader keeps under this number, and report the verdict until this is cancelled.  Raises
    DFSError.
    """
    async with setup.folder_cluster() as client:
        opened = await client.mirrors.open_target("", test=number)
        verdict = await probe(setup.with_stored(opened.target, opened.secrets), opened.prepares)
        await keep_reporting(client, setup.runtime, number, verdict)


async def keep_reporting(client: BaseClient, runtime: Runtime, number: int, verdict: TargetVerdict) -> None:
    """Give the leader the verdict of a test, again and again.  Raises DFSError.

    The verdict lies only in the leader's memory.  A new leader asks for the same test, so `dfs serve` sees no change
    and starts nothing.  It stops this once a leader has the verdict, or nobody waits for it.
    """
    while True:
        await client.mirrors.report_test(number, verdict)
        await pause(runtime.reactor, REPORT_INTERVAL)
