"""The login of one client: given, or looked for before the first request (see :mod:`dfs.client.logins`)."""

from attrs import define, evolve

from dfs.client import logins
from dfs.protocol.connecting.leader import LeaderCaller
from dfs.protocol.interfaces import Identity
from dfs.protocol.messages import GetAccess
from dfs.protocol.security.credentials import Credential
from dfs.protocol.security.logins import Login
from dfs.runtime.concurrency import cancellable
from dfs.runtime.interfaces import Runtime


def with_login(identity: Identity, login: Login | None) -> Identity:
    """A copy of ``identity`` with the login's cluster and credential, which the client presents when it connects."""
    if login is None:
        return identity
    credential = Credential.of_user(login.user, login.key, login.secret, login.token)
    return evolve(identity, cluster=login.cluster, credential=credential)


@define
class LoginSearch:
    """
    The search for a cluster's saved login.

    :ivar probe: the caller that is asking for the cluster's id, or None.
    """

    login: Login | None = None
    is_over: bool = True
    probe: LeaderCaller | None = None
    was_saved: bool = False

    async def finish(self, runtime: Runtime, caller: LeaderCaller, retry_timeout: float) -> None:
        """
        Look for the cluster's saved login, and make ``caller`` use it if there is one.  Raises Unavailable,
        SettingError.
        """
        if self.is_over:
            return
        remote = [each for each in caller.addresses if not each.startswith(("127.", "[::1]", "localhost:"))]
        login = await runtime.threads.run(logins.saved_for, remote) if remote else None  # spares round trips
        if login is None:
            cluster = await self._cluster(runtime, caller, retry_timeout)
            login = await runtime.threads.run(logins.find, cluster, caller.addresses)
        self.login = login
        self.is_over = True
        self.was_saved = login is not None
        caller.identity = with_login(caller.identity, login)

    async def _cluster(self, runtime: Runtime, caller: LeaderCaller, retry_timeout: float) -> bytes:
        self.probe = probe = LeaderCaller(runtime, caller.identity, caller.addresses)
        try:
            await cancellable(probe.call(GetAccess(), patience=retry_timeout, anyone=True))
        finally:
            self.probe = None
            probe.stop()  # type: ignore[unused-awaitable]
        return probe.cluster
