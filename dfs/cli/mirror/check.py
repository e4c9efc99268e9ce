"""`dfs mirror check`: read both sides and compare them, while the mirror and the folder's users go on."""

from __future__ import annotations

import argparse
from collections import Counter
from collections.abc import AsyncIterator
from functools import partial

from dfs.cli.errors import CommandFailed
from dfs.cli.files.tally import Tally
from dfs.cli.mirror.journal import Journal
from dfs.cli.mirror.places import Setup, open_place
from dfs.cli.mirror.run import check_apart, check_owner
from dfs.cli.output import Bar, count, print_json, printable
from dfs.cli.sync.compare import BATCH, Change, Step, stored_listing
from dfs.client.api import Client
from dfs.client.errors import FileNotFound, HistoryGone
from dfs.protocol.messages import Mirror, MirrorStep
from dfs.protocol.messages.mirrors import RESTORED
from dfs.runtime.interfaces import Runtime
from dfs.runtime.settings import Settings

KINDS = ("missing", "different", "extra")


class Check:
    """Compares the present folder with the target.  A name that has changed since the last round is only *pending*."""

    def __init__(self, client: Client, mirror: Mirror, as_json: bool, bar: Bar) -> None:
        self._client, self._folder, self._as_json, self._bar = client, mirror.folder, as_json, bar
        self._after, self._changed = mirror.position, set[int]()
        self.counts: Counter[str] = Counter()

    async def wrong(self, steps: AsyncIterator[Step]) -> AsyncIterator[Change]:
        """Print each difference.  Yields those that a copy would mend."""
        batch: list[Change] = []
        while True:
            step = await anext(steps, None)
            if isinstance(step, Change) and step.action != "same":
                batch.append(step)
            elif step is not None:
                self.counts["same"] += 1
            self._bar.show(lambda: count(self.counts.total(), "name"))
            if batch and (step is None or len(batch) == BATCH):
                await self._read_feed()
                for change in batch:
                    if self._judge(change) in ("missing", "different"):
                        yield change
                batch = []
            if step is None:
                return

    async def _read_feed(self) -> None:
        """After the sides were read, so that it has every change that they showed."""
        while True:
            try:
                page = await self._client.history.changes(self._folder, self._after)
            except HistoryGone:
                hint = "let `dfs mirror run` catch up, then check again"
                raise CommandFailed("the mirror is too far behind to be checked", hint) from None
            self._changed.update(hash(each.name) for each in page.changes)
            self._after = page.position
            if not page.more:
                return

    def _judge(self, change: Change) -> str:
        name = self._folder + change.path
        kind = "extra" if change.action == "delete" else "different" if change.former else "missing"
        kind = "pending" if hash(name) in self._changed else kind
        self.counts[kind] += 1
        if kind != "pending":
            self._bar.end()
            if self._as_json:
                print_json({"name": name, "difference": kind})
            else:
                print(f"{kind:<9}  {printable(name)}")
        return kind


async def check(options: argparse.Namespace, settings: Settings, runtime: Runtime, bar: Bar) -> int:
    """`dfs mirror check`."""
    setup, tally = Setup(options, settings, runtime), Tally(options.json, bar)
    async with setup.client(options.source_login) as client:
        mirror = (await client.mirrors.find(options.name)).mirror
        if not mirror.position:
            raise CommandFailed(f"the mirror {mirror.name} has not finished a round yet", "run `dfs mirror run` first")
        if options.repair and mirror.doubted == RESTORED:
            message = "the metadata was restored, so a repair could replace newer files at the target"
            raise CommandFailed(message, f"fetch what you miss from there, then run `dfs mirror confirm {mirror.name}`")
        async with open_place(setup, options.target, options.target_login) as place:
            cluster, _ = await check_apart(client, mirror, place, Journal(bar, options.json, False))
            if (state := await place.load()) is None:
                raise FileNotFound(f"no mirror has written to {place.title}", "check the target")
            check_owner(state, cluster, mirror, place)
            route = (await place.fenced(state) if options.repair else place).route_from(client, mirror.folder)
            found = Check(client, mirror, options.json, bar)
            source = partial(stored_listing, client, mirror.folder)
            wrong = found.wrong(setup.comparison(route, source, place.listing, True).changes())
            if not options.repair:
                async for _ in wrong:
                    pass
            else:
                try:
                    await route.transfer(wrong, tally.ended, lambda _: None)
                finally:
                    if tally.counts["files"]:  # a round may have written a newer file just before
                        await client.mirrors.move(mirror, 0, MirrorStep.DOUBT)
    sums = {kind: found.counts[kind] for kind in ("same", "pending", *KINDS)} | {"repaired": tally.counts["files"]}
    bar.end()
    if options.json:
        print_json(sums)
    else:
        print(", ".join(f"{number} {kind}" for kind, number in sums.items() if number or kind == "same"))
    return int(sum(sums[kind] for kind in KINDS) > sums["repaired"])
