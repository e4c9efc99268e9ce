"""Requests about the stored targets of mirrors; see dfs.protocol.messages.mirror_targets."""

import shlex
from collections.abc import Callable

from attrs import evolve

from dfs.metaserver.access.user_keys import UserKeys
from dfs.metaserver.apply import commands
from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.database import Cached
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.requests.mirrors import check_new_mirror, check_runner
from dfs.metaserver.services import Services
from dfs.metaserver.tables import mirror_turns, queries, schema
from dfs.metaserver.tables.mirrors import stored_targets
from dfs.metaserver.tables.quoting import quoted
from dfs.protocol import messages as m
from dfs.protocol.errors import BadRequest, FileNotFound, PermissionDenied, PreconditionFailed
from dfs.protocol.interfaces import PeerInfo
from dfs.protocol.levels import LEVEL_11
from dfs.protocol.rights.evaluation import Principal
from dfs.protocol.security.logins import FIRST_USER_KEY


class MirrorTargetRequests:
    """
    Stores the targets of mirrors, and hands them and their tests to the machines that run `dfs serve`.

    :param leading: the present leadership; raises NotLeader or Unavailable.
    """

    def __init__(self, services: Services, leading: Callable[[], Leader]) -> None:
        self._services = services
        self._database = services.database
        self._leading = leading
        self._keys = UserKeys(services)
        self._targets = Cached(services.database, stored_targets)

    async def configure(self, request: m.ConfigureMirror, user: Principal) -> m.Mirror:
        leader = self._leading()
        if request.new is not None:
            await check_new_mirror(leader, request.new, user)
        sealed = None
        if request.target is not None:
            secrets = await self._completed("" if request.new else request.name, request.target, request.secrets)
            sealed = self._keys.seal_target(secrets)
        command = commands.ConfigureMirror(
            request.operation,
            request.name,
            request.new,
            request.target,
            sealed,
            request.machine,
            request.leave_out,
            request.include,
        )
        return await self._database.propose(command, m.Mirror)

    async def add_disk(self, request: m.AddMirrorDisk, user: Principal) -> m.Mirror:
        leader = self._leading()
        new, record = await self._database.read(mirror_turns.pattern_of, request.like, request.target)
        await check_new_mirror(leader, new, user)
        details = record.details
        command = commands.ConfigureMirror(
            request.operation, request.name, new, request.target, record.secrets, details.machine, details.left_out, ()
        )
        return await self._database.propose(command, m.Mirror)

    async def _completed(self, name: str, target: m.MirrorTarget, given: m.TargetSecrets) -> m.TargetSecrets:
        """Fill the secrets that were not given with those that the mirror ``name`` has.  Raises BadRequest."""
        record = await self._database.read(schema.MIRROR_TARGETS.get, name) if name else None
        if record is not None and record.details.target is not None and record.secrets is not None:
            given = m.completed_secrets(given, target, self._keys.unseal_target(record.secrets), record.details.target)
        m.check_secrets(given, target)
        return given

    async def note(self, request: m.NoteMirror, user: Principal) -> m.Done:
        self._leading()
        if (mirror := await self._database.read(schema.MIRRORS.get, request.name)) is not None:
            check_runner(mirror, user)
        return await self._database.propose(request, m.Done)

    async def open(self, peer: PeerInfo, request: m.GetMirrorTarget) -> m.OpenedTarget:
        _check_cluster_key(peer)
        machines = self._leading().mirror_machines
        if request.test:
            if (test := machines.test(request.test, self._services.seconds())) is None:
                raise FileNotFound("nobody waits for this test of a target any more")
            _check_knows_format(peer, test.request.target)
            return m.OpenedTarget(test.request.target, test.request.secrets, False, test.request.prepares)

        name = request.name
        if await self._database.read(schema.MIRRORS.get, name) is None:
            hint = "`dfs mirror list` shows them; a target is written as in s3://backup or /mnt/usb"
            raise FileNotFound(f"there is no mirror named {quoted(name)}", hint)
        record = await self._database.read(schema.MIRROR_TARGETS.get, name)
        if record is None or record.details.target is None or record.secrets is None:
            hint = f"name the target, or store one with `dfs mirror change {shlex.quote(name)} --to TARGET`"
            raise FileNotFound(f"the mirror {name} has no stored target", hint)
        _check_knows_format(peer, record.details.target)
        details = record.details
        if request.machine not in ("", details.machine):
            raise PreconditionFailed(f"the machine {details.machine} runs the mirror {name} now")
        is_served = machines.is_alive(details.machine, self._services.seconds())
        return m.OpenedTarget(record.details.target, self._keys.unseal_target(record.secrets), is_served, False)

    async def claim(self, peer: PeerInfo, request: m.ClaimMirrors) -> m.ClaimedMirrors:
        """Tell a machine its work.  It takes over the mirrors of machines that have fallen silent."""
        _check_cluster_key(peer)
        machines = self._leading().mirror_machines
        now = self._services.seconds()
        machines.hear(request.machine, _host_of(peer), now)

        for name, record in await self._targets.read_stale():
            details = record.details
            if machines.is_vacant(details, now) and _knows_format(peer, details.target):
                command = commands.AssignMirror(name, details.edition, details.machine, request.machine)
                await self._database.propose(command, m.Done)
        found = await self._targets.read_stale()
        mirrors = tuple(m.ServedMirror(name, each.details.machine, each.details.edition) for name, each in found)
        return m.ClaimedMirrors(mirrors, machines.take_tests(request.machine, now))

    async def test(self, peer: PeerInfo, request: m.TestTarget) -> m.TargetTestState:
        """Begin the test of a target, or tell how far it is."""
        leader = self._leading()
        machines = leader.mirror_machines
        test = machines.test(request.number, self._services.seconds())
        if test is None:
            labels = await self._database.read(queries.labels)
            served = sorted({label.machine for label in labels.values() if label.machine})
            if not served:
                return m.TargetTestState(False, "", None)

            target = request.target
            machine = (
                _machine_of_folder(target, served, machines.machines_at(_host_of(peer))) if target.is_folder else ""
            )
            completed = evolve(request, secrets=await self._completed(request.name, target, request.secrets))
            test = machines.add_test(completed, machine, self._services.seconds())
            await self._database.propose(commands.AdvanceTime(), Changed)  # a new log entry wakes an idle `dfs serve`
        test.asked_at = self._services.seconds()
        return m.TargetTestState(True, test.machine, test.verdict)

    async def report_test(self, peer: PeerInfo, request: m.ReportTargetTest) -> m.Done:
        _check_cluster_key(peer)
        test = self._leading().mirror_machines.test(request.number, self._services.seconds())
        if test is not None and test.machine:  # the client needs the machine too, and the runner reports again
            test.verdict = request.verdict
        return m.Done()


def _machine_of_folder(target: m.MirrorTarget, served: list[str], at_caller: list[str]) -> str:
    """The machine that has a folder target: the named one, the only one, or the caller's.  Raises BadRequest."""
    choices = f"name one of {', '.join(served[:10])} with --machine"
    if target.machine:
        if target.machine not in served:
            raise BadRequest(f"no machine named {target.machine} runs `dfs serve` in this cluster", choices)
        return target.machine
    for candidates in (served, at_caller):
        if len(candidates) == 1:
            return candidates[0]
    raise BadRequest("the cluster has several machines, and dfs cannot tell which one has the folder", choices)


def _host_of(peer: PeerInfo) -> str:
    return peer.address.rpartition(":")[0]


def _knows_format(peer: PeerInfo, target: m.MirrorTarget | None) -> bool:
    """Whether a program can use a target.  dfs 0.8.0 would take a repository for an encrypted mirror."""
    return target is None or not target.is_repository or peer.level >= LEVEL_11


def _check_knows_format(peer: PeerInfo, target: m.MirrorTarget) -> None:
    if not _knows_format(peer, target):
        raise BadRequest(f"the backup in {target.address} needs a newer dfs", "upgrade dfs on this machine")


def _check_cluster_key(peer: PeerInfo) -> None:
    if not (peer.trusted or peer.key < FIRST_USER_KEY):
        raise PermissionDenied(
            "permission denied: only the holder of the cluster's key may use the stored target of a mirror",
            "name the target and its keys, or log in with `dfs login --key-file FILE`",
        )
