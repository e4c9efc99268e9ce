"""Decides how many copies a new file gets: what its writer asks for, or else what the policy of its folder says."""

from collections.abc import Awaitable, Callable

from attrs import evolve

from dfs.protocol.messages import FolderPolicy, GetPolicy
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.redundancy import DEFAULT_COPIES, Policy, follows_policy
from dfs.protocol.values import CopiesChosenBy, Draft, FileSpec
from dfs.runtime.locks import Lock, locked

POLICY_TTL = 10.0  # seconds for which a policy is trusted; the cluster converts what was written under a former one
MAX_CACHED_FOLDERS = 1024  # folders that are remembered
NO_POLICY = FolderPolicy("", None)


class Policies:
    """A cache of the redundancy policies of the folders that a client writes to."""

    def __init__(
        self, seconds: Callable[[], float], ask: Callable[[object, type[FolderPolicy]], Awaitable[FolderPolicy]]
    ) -> None:
        self._seconds = seconds
        self._ask = ask
        self._known: dict[str, tuple[float, FolderPolicy]] = {}
        self._asking = Lock()

    async def copies(self, name: str, asked: int | None, draft: Draft | None = None) -> tuple[int, FileSpec | None]:
        """The number of copies for a new file, and its FileSpec.  That says who chose the number if the cluster would
        guess it wrongly, and has the ``draft`` if the cluster knows drafts.
        """
        copies, spec = await self._copies(name, asked)
        if draft is not None and (await self.answer_for(name)).takes_drafts:
            spec = evolve(spec or FileSpec(), draft=draft)
        return copies, spec

    async def _copies(self, name: str, asked: int | None) -> tuple[int, FileSpec | None]:
        if asked is not None and not follows_policy(asked, None):
            return asked, None
        if (policy := await self.of(name)) is None:
            return asked or DEFAULT_COPIES, None
        if asked is not None:
            return asked, FileSpec(copies=CopiesChosenBy.WRITER)
        copies = policy.scheme.written_copies
        return copies, None if follows_policy(copies, None) else FileSpec(copies=CopiesChosenBy.FOLDER)

    async def of(self, name: str) -> Policy | None:
        """The policy of a file's folder."""
        return (await self.answer_for(name)).policy

    async def answer_for(self, name: str) -> FolderPolicy:
        """The leader's cached answer about the policy of a file's top folder."""
        folder = top_folder(name)
        until, answer = self._known.get(folder, (-1.0, NO_POLICY))
        return await locked(self._asking, lambda: self._look_up(folder)) if until < self._seconds() else answer

    def forget(self) -> None:
        self._known.clear()

    async def _look_up(self, folder: str) -> FolderPolicy:
        until, answer = self._known.get(folder, (-1.0, NO_POLICY))
        if until < self._seconds():
            answer = await self._ask(GetPolicy(folder), FolderPolicy)
            if len(self._known) >= MAX_CACHED_FOLDERS:
                self.forget()
            self._known[folder] = self._seconds() + POLICY_TTL, answer
        return answer
