"""Lets a gateway send requests on behalf of a user.  They share its connections, and the metadata checks the rights."""

from typing import Any

from attrs import evolve
from twisted.internet.defer import Deferred

from dfs.client.context.any_member import AnyMember
from dfs.client.context.context import Context
from dfs.client.context.session import Session
from dfs.protocol.connecting.leader import LeaderCaller
from dfs.protocol.messages import Facts, table
from dfs.protocol.security.logins import key_and_token


class _UserCaller:
    """A LeaderCaller that sends each request within an AsUser."""

    def __init__(self, caller: LeaderCaller, key: int | None, token: bytes, facts: Facts | None) -> None:
        self._caller = caller
        self._key = key
        self._token = token
        self._facts = facts

    def __getattr__(self, name: str) -> Any:
        return getattr(self._caller, name)

    def call(self, request: object, *arguments: Any, **options: Any) -> Deferred[object]:
        return self._caller.call(table.wrap(self._key, request, self._token, self._facts), *arguments, **options)


def as_user(context: Context, key: str | None, facts: Facts | None, session: Session) -> Context:
    """A copy of the context that acts as the user of an access key id or session token, or as a guest for None."""
    number, token = (None, b"") if key is None else key_and_token(key)
    caller: Any = _UserCaller(context.caller, number, token, facts)
    return evolve(context, caller=caller, session=session, any_member=context.any_member and AnyMember(caller))
