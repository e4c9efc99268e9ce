"""Stands in for the processes in which `dfs serve` runs mirrors and tests their targets.

They ask the leader as the real ones do, but copy nothing: the simulator has no S3 service.  dfs.simulation.mirror runs
the real rounds.
"""

from collections.abc import Sequence

from attrs import define, evolve
from twisted.internet.defer import Deferred

from dfs.client.api import connect
from dfs.client.backup.stored import keep_reporting
from dfs.client.errors import DFSError, PermissionDenied
from dfs.protocol import messages as m
from dfs.protocol.security.logins import admin_login
from dfs.runtime.interfaces import Runtime
from dfs.serve.launching import Start
from dfs.serve.mirrors import STORED

WRONG_SECRET = "wrong"
"""The one secret key with which a target fails its test."""


@define
class SimulatedRunner:
    """One start of a mirror or a test.  ``opened`` is the target of a mirror, once the leader has given it."""

    start: Start
    runtime: Runtime
    opened: m.OpenedTarget | None = None

    @property
    def is_copying(self) -> bool:
        return self.opened is not None and not self.start.has_ended and bool(self.runtime.reactor.running)

    def begin(self, key: bytes, arguments: Sequence[str]) -> Deferred[None]:
        """Run with the arguments that `dfs serve` gives the plugin."""
        return Deferred.fromCoroutine(self._run(key, arguments))

    async def _run(self, key: bytes, arguments: Sequence[str]) -> None:
        _, meta, kind, *words = arguments
        login = evolve(admin_login(key), meta=tuple(meta.split(",")))
        client = connect(login.meta, runtime=self.runtime, login=login)
        try:
            await client.__aenter__()  # no `async with`: a killed process closes nothing
            if kind == STORED:
                self.opened = await client.mirrors.open_target(words[1], words[0])
            else:
                tested = await client.mirrors.open_target("", test=int(words[0]))
                await keep_reporting(client, self.runtime, int(words[0]), _verdict(tested.secrets))
        except DFSError as error:
            self.start.has_ended = True
            self.start.exit_message = error.message
        await client.close()


def _verdict(secrets: m.TargetSecrets) -> m.TargetVerdict:
    if secrets.secret_key == WRONG_SECRET.encode():
        return m.TargetVerdict(m.Refusal(PermissionDenied.code, "the signature does not match", ""))
    return m.TargetVerdict(keeps_past=True)
