"""One seed of ``dfs sim --focus events``: bucket notifications under faults of the cluster, gateways and receiver.

Each change that a rule asks for must arrive under its true name, and no other.  An event may come again, but the first
arrivals of a bucket are in the order of its changes.  A second target always fails, and must not hold up the first.
Nor must the few events that the first refuses for good.
"""

import time
from collections import Counter
from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from functools import partial
from typing import Any

from attrs import evolve
from twisted.internet.defer import Deferred

from dfs.client import EventRule, Properties
from dfs.client import event_rules as rules
from dfs.client.api import Client
from dfs.client.errors import DFSError
from dfs.client.events.documents import Document
from dfs.client.events.sender import Posted, Sender
from dfs.client.s3_formats.s3_metadata import with_tags
from dfs.protocol.messages import PollNotifications
from dfs.runtime.concurrency import pause
from dfs.simulation.checks.logs import LogCheck
from dfs.simulation.cluster.cluster import SimulatedCluster
from dfs.simulation.faults import Faults
from dfs.simulation.faults.context import FaultContext
from dfs.simulation.mirror.sites import DAY, FAULTS, SETTINGS, client_of
from dfs.simulation.thresholds.draw import REAL, draw_thresholds
from dfs.simulation.thresholds.table import Needs
from dfs.simulation.workload.plan import Result, result_of
from dfs.simulation.world.dice import Dice
from dfs.simulation.world.host import SimulatedHost, World

STEPS = 12
BUCKETS = "one/", "two/"
KEYS = "a.jpg", "b.jpg", "in/c.jpg", "d.txt"
SUFFIX = ".jpg"
CALM = 120.0  # seconds within which all events must have come after the last fault

type Event = tuple[str, str, int]
"""The name of a file, that of the event, and the size.  Each upload has a size of its own."""


def is_refused(event: str, size: int) -> bool:
    """Whether the receiver refuses this event for good."""
    return event == rules.PUT and size % 7 == 3


class Receiver:
    """A simulated receiver of bucket notifications, which may fail.  See :class:`dfs.client.events.sender.Receiver`.

    :ivar first: the events by their sequencer and name, in the order of their first arrival.
    :ivar failures: the share of the posts that fail.  Half of those arrive, and only their answer is lost.
    """

    def __init__(self, dice: Dice, failures: float) -> None:
        self.first: dict[tuple[str, str], Event] = {}
        self.failures = failures
        self.posts = 0
        self._dice = dice

    def post(self, documents: Iterable[Document], seconds: float) -> Posted:
        count = 0
        limit = 1 + self._dice.below(8)  # so many fit into the time
        for each in documents:
            item = each["Records"][0]["s3"]["object"]
            fails = self._dice.chance(self.failures)
            if is_refused(each["EventName"], item.get("size", 0)):
                return Posted(count, "it is down") if fails else Posted(count, "it answered 422", blames_event=True)
            if not fails or self._dice.chance(0.5):
                self.posts += 1
                event = each["Key"], each["EventName"], item.get("size", 0)
                self.first.setdefault((item["sequencer"], each["Key"]), event)
            if fails:
                return Posted(count, "it is down")
            if (count := count + 1) == limit:
                break
        return Posted(count)

    def close(self) -> None:
        """Do nothing, since there is no connection to close."""


class Hunt:
    """One simulated run of bucket notifications: it changes files, injects faults, and checks the delivered events.

    :param keep: the numbers of the steps that happen; None is all.
    """

    def __init__(self, world: World, keep: Collection[int] | None) -> None:
        self._world = world
        self._keep = keep
        dice = Dice(world.random("events"))
        self.cluster = SimulatedCluster(world, evolve(SETTINGS, meta_nodes=dice.pick([1, 3, 3])))
        self.faults = Faults(self.cluster)
        self._laptop = world.host("laptop")
        self._files = client_of(self._laptop, self.cluster, patience=30 * DAY)
        self.gateways = [world.host(f"gateway-{number}") for number in range(dice.pick([1, 2]))]
        self._receivers = {"app": Receiver(dice, 0.0), "dead": Receiver(dice, 1.0)}
        self._kept: list[object] = []  # so that the collector does not run the `finally` of a killed gateway
        self._sizes: dict[str, int] = {}
        self._expected: list[Event] = []
        self.operations: Counter[str] = Counter()
        for host in self.gateways:
            host.kill()

    async def run(self) -> None:
        files = self._files
        app = self._receivers["app"]
        await self._prepare()
        for step in range(STEPS):
            if self._keep is None or step in self._keep:
                await self._step(step, Dice(self._world.random(f"step {step}")))
        for name in list(self._sizes):  # a refused event waits for a later one
            await self._delete(name)
        await files.folders.remove(BUCKETS[1])  # its last events are still owed
        self.faults.heal()
        app.failures = 0.0
        for host in self.gateways:
            self._start(host)
        end = self._laptop.reactor.seconds() + CALM
        while await files.notify.backlog("app"):
            assert self._laptop.reactor.seconds() < end, f"events still wait after {CALM:g} s of calm"
            await pause(self._laptop.reactor, 1.0)
        for bucket in BUCKETS:
            arrived = [each for each in app.first.values() if each[0].startswith(bucket)]
            expected = [each for each in self._expected if each[0].startswith(bucket)]
            assert arrived == expected, f"the events {arrived} have come in place of {expected}"
        self.operations.update({"event": len(app.first), "repeated event": app.posts - len(app.first)})

    async def _prepare(self) -> None:
        self.cluster.start()
        await self.cluster.wait_ready()
        files = await self._files.__aenter__()
        for name in self._receivers:
            await files.notify.add("http://receiver.invalid/", name=name, replace=True)
        events = rules.events_from_words(["put", "delete"])
        for bucket in BUCKETS:
            await files.folders.make(bucket)
            await files.notify.set_rules(bucket, [EventRule(name, events, suffix=SUFFIX) for name in self._receivers])
        for host in self.gateways:
            self._start(host)
        self.faults.context.active = True

    # ---- gateways

    def _start(self, host: SimulatedHost) -> None:
        if not host.up:
            host.restart()
            self._kept.append(Deferred.fromCoroutine(self._serve(host)))

    async def _serve(self, host: SimulatedHost) -> None:
        """Act as a gateway: send events while the leader names this host as their sender, as
        dfs.gateway.notify.notifier does.
        """
        client = client_of(host, self.cluster, patience=30 * DAY)
        runtime = host.runtime
        await client.__aenter__()

        async def own() -> Client:
            return client

        sender = Sender(runtime, own, lambda target: self._receivers[target.name], lambda attempt: None)
        self._kept.append(sender)
        while True:
            with suppress(DFSError):
                answer = await client.monitor.poll_notifications(PollNotifications(host.name, 0, ()))
                sender.serve([each.target for each in answer.deliveries if answer.sender == host.name])
            await pause(runtime.reactor, 2.0)

    # ---- faults

    def _kill_gateway(self, context: FaultContext) -> None:
        host = context.dice.pick(self.gateways)
        context.note("kill of a gateway", host.name)
        host.kill()
        context.later(0.1, 8.0, partial(self._start, host))

    def _freeze_gateway(self, context: FaultContext) -> None:
        """Pause a gateway for a while.  It may wake up after another one has taken over the sending."""
        if (host := context.dice.pick(self.gateways)).up and not host.paused:
            context.note("pause of a gateway", host.name)
            host.pause(context.dice.between(1.0, 25.0))

    def _fail_receiver(self, context: FaultContext) -> None:
        app = self._receivers["app"]
        app.failures = context.dice.pick([0.3, 1.0])
        context.note("outage of the receiver", f"{app.failures}")
        context.later(0.5, 8.0, partial(setattr, app, "failures", 0.0))

    # ---- changes

    async def _step(self, step: int, dice: Dice) -> None:
        context = self.faults.context
        own = [self._kill_gateway, self._freeze_gateway, self._fail_receiver]
        fault = dice.pick(own) if dice.chance(0.6) else dice.weighted(FAULTS)
        context.deciding(step, Dice(self._world.random(f"fault {step}")), lambda: None)
        self._world.clock.callLater(dice.between(0.0, 2.0), context.bound(partial(fault, context)))
        for _ in range(dice.pick([1, 4, 10])):
            await self._change(dice, *(dice.pick(BUCKETS) + dice.pick(KEYS) for _ in range(2)))
            await pause(self._laptop.reactor, dice.pick([0.0, 0.1, 0.6]))
        await pause(self._laptop.reactor, dice.pick([0.0, 1.0, 10.0]))

    async def _change(self, dice: Dice, name: str, other: str) -> None:
        files = self._files
        what = dice.pick(["put", "delete", "tag", "copy", "rename"])
        if name not in self._sizes or name == other:
            what = "put"
        self.operations[what] += 1
        if what == "put":
            await files.upload(bytes(size := self.operations["put"]), name, replace=True, replication=1)
            self._expect(name, rules.PUT, size)
        elif what == "delete":
            await self._delete(name)
        elif what == "tag":
            await files.set_properties(name, with_tags(Properties(), [("seen", str(self.operations["tag"]))]))
        elif what == "copy":
            await files.copy(name, other, replace=True)
            self._expect(other, rules.COPY, self._sizes[name])
        else:
            await files.rename(name, other, replace=True)
            for event in sorted([(name, rules.DELETE, 0), (other, rules.COPY, self._sizes[name])]):
                self._expect(*event)

    async def _delete(self, name: str) -> None:
        await self._files.delete(name)
        self._expect(name, rules.DELETE, 0)

    def _expect(self, name: str, event: str, size: int) -> None:
        if event == rules.DELETE:
            del self._sizes[name]
        else:
            self._sizes[name] = size
        if name.endswith(SUFFIX) and not is_refused(event, size):
            self._expected.append((name, event, size))


def run_hunt(
    seed: int,
    keep: Collection[int] | None = None,
    write_trace: Callable[[str], Any] | None = None,
    is_real: bool = False,
) -> Result:
    """Simulate bucket notifications with one seed, and return the result.  See World for ``write_trace``.

    :param is_real: the seed draws no small thresholds.
    """
    began = time.perf_counter()
    thresholds = REAL if is_real else draw_thresholds(seed, Needs.NOTHING)
    world = World(seed, write_trace)
    violations = []
    with LogCheck(world) as logs, thresholds.in_force():
        hunt = Hunt(world, keep)
        try:
            world.run_until(Deferred.fromCoroutine(hunt.run()), 3600.0)
        except (AssertionError, DFSError) as error:
            violations.append(f"{type(error).__name__}: {error}")
        for host in hunt.gateways:
            host.kill()
    ends = [f"{name} ended: {why}" for name, node in hunt.cluster.nodes.items() for why in node.fatal]
    result = result_of(world, began, hunt.faults.context.counts, hunt.operations, [*violations, *ends, *logs.failures])
    return evolve(result, thresholds=thresholds.values)
