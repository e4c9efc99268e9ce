"""Records each metadata request of each client with its answer, and checks that they are linearizable: create, commit,
abort, delete, rename, stat, and pages of a listing.

Each name is a register: the id of the file that has it, or none, and the ids that have ended, which never come back
(S36).  A rename is a step of both its names, and each is judged alone.  A page of a listing is one look at every name
between its ends.  A request whose answer never came may have taken effect at any time after it was made, or not at all;
that holds also for requests that the client made again and again over many connections, for they take effect once
(S26).

See :func:`wrong_answers` for what must hold in any order.
"""

import enum
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import pairwise
from typing import Any

from attrs import define, evolve, frozen
from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from dfs.client.context.any_member import AnyMember
from dfs.client.errors import DFSError, FileExists, FileNotFound
from dfs.client.small.requests import error_of
from dfs.protocol.connecting.leader import LeaderCaller
from dfs.protocol.messages import (
    AbortUpload,
    CommitFile,
    CreateUpload,
    DeleteFile,
    DeleteFiles,
    FileInfo,
    FilePage,
    FilesDeleted,
    FilesOpened,
    FilesStored,
    GetFile,
    ListFiles,
    OpenFiles,
    Operation,
    RenameFile,
    ReserveUploads,
    StoreFiles,
    UploadGranted,
    UploadsGranted,
)
from dfs.simulation.history.linearizability import Verdict, explain
from dfs.simulation.history.versions import CHANGING


@frozen
class StoreFile:
    """One file of a StoreFiles batch.  Its answer is the id of the file, or 0."""

    name: str


def parts_of(request: object) -> Sequence[object]:
    """The single requests that a batch consists of; none for any other request."""
    if isinstance(request, StoreFiles):
        return [StoreFile(part.name) for part in request.uploads]
    if isinstance(request, DeleteFiles):
        return request.singles()
    return request.files if isinstance(request, OpenFiles) else ()


def answers_of(request: object, answer: object) -> Sequence[object]:
    """The answer to each part of a batch; the same error for all if the batch failed."""
    if isinstance(answer, FilesStored):
        return answer.ids
    if isinstance(answer, FilesDeleted):
        return [each.info if each.refusal is None else error_of(each.refusal) for each in answer.outcomes]
    if isinstance(answer, FilesOpened) and isinstance(request, OpenFiles):
        return [
            each.info if each.info is not None else _missing(part)
            for part, each in zip(request.files, answer.files, strict=True)
        ]
    return [answer] * len(parts_of(request))


def _missing(file: GetFile) -> FileNotFound:
    return FileNotFound(f"there is no file {file.name or file.file_id}")


UNKNOWN = bytes(32)
"""The digest of a commit that nobody here asked for: see MetadataHistory.reserved."""

type Answered = tuple[object, object]
"""A request with its answer, None as long as there is none."""


def wrong_answers(answered: Iterable[Answered]) -> Iterator[str]:
    """Yield a message for each answer that is wrong in any order of events."""
    pairs = list(answered)
    committed = {
        request.file_id: (request.size, request.digest)
        for request, answer in pairs
        if isinstance(request, CommitFile) and request.digest != UNKNOWN and _is_done(answer)
    }
    known: dict[int, FileInfo] = {}
    for request, answer in pairs:
        if isinstance(request, ListFiles) and isinstance(answer, FilePage):
            problem = _page_problem(request, answer)
            if problem:
                yield f"{problem} on the page {answer} of {request}"
        for info in _files_in(request, answer):
            if info.name.startswith(CHANGING):
                continue
            first = known.setdefault(info.file_id, info)
            if evolve(first, name=info.name, changed_ms=info.changed_ms) != info:
                yield f"{info} was {first} before"
            elif committed.get(info.file_id, (info.size, info.digest)) != (info.size, info.digest):
                yield f"{info} was committed as {committed[info.file_id]}"


def _is_done(answer: object) -> bool:
    return answer is not None and not isinstance(answer, DFSError)


def _files_in(request: object, answer: object) -> tuple[FileInfo, ...]:
    if isinstance(request, DeleteFile) and request.name is None:
        return ()  # may tell of an upload, which grows
    if isinstance(answer, FilePage):
        return answer.files
    return (answer,) if isinstance(answer, FileInfo) else ()


def _page_problem(request: ListFiles, page: FilePage) -> str:
    names = [info.name.encode() for info in page.files]
    if any(name >= following for name, following in pairwise(names)):
        return "names are out of order or there twice"
    if any(not name.startswith(request.prefix.encode()) for name in names):
        return "a name has another prefix"
    if names and request.token and names[0] <= request.token:
        return "a name was on the page before"
    if len(names) > request.limit:
        return f"there are more than {request.limit} names"
    return ""


NONE = 0
"""No file has the name."""

ANY = -1
"""Some file has it, and nobody knows which: a rename to it, or a StoreFiles, was not answered."""


@frozen
class NameState:
    """The model of one name: the id of the file that has it, and the ids of files that have ended."""

    current: int = NONE
    over: frozenset[int] = frozenset()

    def without(self, file_id: int) -> NameState:
        """Return the state after the file with this id has ended."""
        return NameState(NONE if self.current == file_id else self.current, self.over | {file_id})


class Rule(enum.Enum):
    """The meaning of a step: what an answer says about the name, or what a request may have done to it."""

    ABSENT = "no file has it"
    TAKEN = "some file has it"
    HAS = "this file has it"
    HAS_NOT = "this file has it not"
    COMMIT = "this file gets it"
    DELETE = "this file, which has it, ends"
    CLEAR = "whichever file has it ends"
    END = "this upload ends"
    LEAVE = "this file, which has it, is renamed"
    ARRIVE = "this file is renamed to it, which no file has"
    REPLACE = "this file is renamed to it, whichever has it"


READ_RULES = (Rule.ABSENT, Rule.TAKEN, Rule.HAS, Rule.HAS_NOT)
NAMING = (Rule.COMMIT, Rule.DELETE, Rule.LEAVE)
"""Those that change a name and say which file they mean."""


@define(eq=False)
class Step:
    """One metadata request, reduced to what it says about one name or does to it."""

    began: int
    ended: int | None
    rule: Rule
    file_id: int
    text: str

    @property
    def is_read(self) -> bool:
        return self.rule in READ_RULES

    def after(self, state: NameState) -> tuple[bool, NameState]:
        rule = self.rule
        file_id = self.file_id
        if state.current == ANY and rule in NAMING:
            state = NameState(file_id, state.over)  # it may well have been this one
        current = state.current
        if rule is Rule.ABSENT:
            return current == NONE, state
        if rule is Rule.TAKEN:
            return current not in (NONE, file_id), state
        if rule is Rule.HAS:
            return current in (file_id, ANY), state
        if rule is Rule.HAS_NOT:
            return current != file_id, state
        if rule is Rule.COMMIT:
            return current in (NONE, file_id) and file_id not in state.over, NameState(file_id, state.over)
        if rule is Rule.DELETE:
            return current == file_id, state.without(file_id)
        if rule is Rule.CLEAR:
            return current != NONE, state.without(current)
        if rule is Rule.LEAVE:
            return current != NONE and file_id in (current, ANY), NameState(NONE, state.over)
        if rule is Rule.ARRIVE:
            return current == NONE, NameState(file_id, state.over)
        if rule is Rule.REPLACE:
            return True, NameState(file_id, state.over | {current} - {NONE, ANY})
        return current != file_id, state.without(file_id)

    def __str__(self) -> str:
        return f"{self.text}: {self.rule.value}, {self.file_id:x} [{self.began}, {self.ended or ''}]"


RECORDED_REQUESTS = CreateUpload | CommitFile | StoreFile | AbortUpload | DeleteFile | RenameFile | GetFile | ListFiles
"""The requests that are recorded."""


@define(eq=False)
class RequestRecord:
    """A request, and its answer once there is one."""

    client: str
    time: float
    request: Any
    began: int
    ended: int | None = None
    answer: Any = None


class MetadataHistory:
    """Records the metadata requests of all clients, and checks that their answers are linearizable.

    :ivar undecided: names for which the search took too long.
    :ivar count: how many requests there were.
    """

    def __init__(self) -> None:
        self.undecided = 0
        self.count = 0
        self._asked: list[RequestRecord] = []
        self._names: dict[int, str] = {}
        self._position = 0

    def begin(self, client: str, request: object, time: float) -> RequestRecord | None:
        """Record that a request is sent.  Returns None for a kind of request that is not checked."""
        if not isinstance(request, RECORDED_REQUESTS):
            return None
        self.count += 1
        self._position += 1
        asked = RequestRecord(client, time, request, self._position)
        self._asked.append(asked)
        return asked

    def end(self, asked: RequestRecord, answer: object) -> None:
        """Record a request's answer or refusal.  Any other error says nothing about its effect."""
        self._position += 1
        if isinstance(answer, UploadGranted | FileInfo | FilePage | FileExists | FileNotFound) or (
            isinstance(asked.request, AbortUpload | CommitFile | StoreFile) and not isinstance(answer, BaseException)
        ):
            asked.ended = self._position
            asked.answer = answer
            if isinstance(answer, DFSError):  # as it was raised it would keep the frames that it came through
                asked.answer = type(answer)(answer.message)
        if isinstance(answer, UploadGranted) and isinstance(asked.request, CreateUpload):
            self._names[answer.file_id] = asked.request.name
        elif isinstance(answer, int) and answer:
            self._names[answer] = asked.request.name

    def reserved(self, client: str, request: ReserveUploads, answer: UploadsGranted, time: float) -> None:
        """Record that a chunk server may commit these files at any time from now on, or never.  Their grant says
        nothing of the name: a deposed leader may have given it."""
        for part, outcome in zip(request.uploads, answer.outcomes, strict=True):
            if outcome.granted is not None:
                self._names[outcome.granted.file_id] = part.name
                self.begin(client, CommitFile(Operation(b"", 0, 0), outcome.granted.file_id, 1, 0, 1, UNKNOWN), time)

    # The judgement.

    def violations(self) -> list[str]:
        """Return a message for each name whose answers are not linearizable, and for each answer that can never be
        right.
        """
        found = list(wrong_answers((asked.request, asked.answer) for asked in self._asked))
        for name, steps in self._by_name().items():
            verdict = explain(steps, NameState())
            self.undecided += verdict is Verdict.UNDECIDED
            if verdict is Verdict.WRONG:
                listing = "; ".join(str(step) for step in steps)
                found.append(f"no order of events explains what metadata answered about {name!r}: {listing}")
        return found

    def _by_name(self) -> dict[str, list[Step]]:
        steps: dict[str, list[Step]] = defaultdict(list)
        pages = []
        for asked in self._asked:
            if isinstance(asked.request, ListFiles):
                pages.append(asked)
                for info in asked.answer.files if isinstance(asked.answer, FilePage) else ():
                    steps.setdefault(info.name, [])  # checked though nobody asked for it by name
                continue
            if isinstance(asked.request, RenameFile):
                for end, renamed in both_ends(asked):
                    steps[end].append(renamed)
                continue
            name = self._name(asked)
            step = self._step(asked)
            if name is not None and step is not None:
                steps[name].append(step)
        steps = {name: found for name, found in steps.items() if not name.startswith(CHANGING)}
        for name, found in steps.items():
            found += [step for page in pages if (step := seen_on(page, name)) is not None]
        return steps

    def _name(self, asked: RequestRecord) -> str | None:
        request = asked.request
        if isinstance(request, CreateUpload | StoreFile | DeleteFile | GetFile) and request.name is not None:
            return request.name
        if isinstance(request, CommitFile | GetFile) and isinstance(asked.answer, FileInfo):
            return asked.answer.name
        return self._names.get(request.file_id)

    def _step(self, asked: RequestRecord) -> Step | None:
        """Turn a request into a step of its name's history, or None if it says nothing about that name."""
        request = asked.request
        answer = asked.answer
        if isinstance(request, CreateUpload):
            rule = {UploadGranted: Rule.ABSENT, FileExists: Rule.TAKEN}.get(type(answer))
            return None if rule is None else step(asked, rule, NONE)
        if isinstance(request, StoreFile) and not isinstance(answer, int):
            return None if asked.ended else step(asked, Rule.ARRIVE, ANY)
        if isinstance(request, StoreFile):
            return step(asked, Rule.COMMIT, answer) if answer else None
        if isinstance(request, GetFile):
            return self._read_step(asked)
        if isinstance(request, AbortUpload):
            return step(asked, Rule.END, request.file_id)
        if isinstance(request, CommitFile):
            if isinstance(answer, FileInfo) and answer.name != self._names.get(request.file_id, answer.name):
                return step(asked, Rule.HAS, request.file_id)  # said again, after it was renamed
            rule = {FileExists: Rule.TAKEN, FileNotFound: None}.get(type(answer), Rule.COMMIT)
            return None if rule is None else step(asked, rule, request.file_id)
        return self._delete(asked)

    def _read_step(self, asked: RequestRecord) -> Step | None:
        if isinstance(asked.answer, FileInfo):
            return step(asked, Rule.HAS, asked.answer.file_id)
        if isinstance(asked.answer, FileNotFound):
            by_name = asked.request.name is not None
            return step(asked, Rule.ABSENT, NONE) if by_name else step(asked, Rule.HAS_NOT, asked.request.file_id)
        return None

    def _delete(self, asked: RequestRecord) -> Step | None:
        request = asked.request
        answer = asked.answer
        if request.name is None:
            return step(asked, Rule.END, request.file_id) if answer is None else None
        if answer is None:
            return step(asked, Rule.CLEAR, NONE)
        if isinstance(answer, FileInfo):
            return step(asked, Rule.DELETE, answer.file_id)
        return step(asked, Rule.ABSENT, NONE)


def step(asked: RequestRecord, rule: Rule, file_id: int) -> Step:
    """Make the step with this rule from a recorded request."""
    text = f"{asked.time:.3f} {asked.client} {type(asked.request).__name__}"
    return Step(asked.began, asked.ended, rule, file_id, text)


def both_ends(asked: RequestRecord) -> list[tuple[str, Step]]:
    """Turn a rename into steps of the histories of its source name and its target name."""
    request = asked.request
    answer = asked.answer
    if isinstance(answer, FileNotFound):
        return [(request.name, step(asked, Rule.ABSENT, NONE))]
    if isinstance(answer, FileExists):
        return [(name, step(asked, Rule.TAKEN, NONE)) for name in (request.name, request.target)]
    file_id = answer.file_id if isinstance(answer, FileInfo) else ANY
    arrives = Rule.REPLACE if request.replace else Rule.ARRIVE
    return [(request.name, step(asked, Rule.LEAVE, file_id)), (request.target, step(asked, arrives, file_id))]


def seen_on(page: RequestRecord, name: str) -> Step | None:
    """Turn a page of a listing into a step of this name's history.  None if the page does not cover the name."""
    request = page.request
    answer = page.answer
    if not isinstance(answer, FilePage) or not name.startswith(request.prefix):
        return None
    for info in answer.files:
        if info.name == name:
            return step(page, Rule.HAS, info.file_id)
    before = bool(request.token) and name.encode() <= request.token
    behind = bool(answer.token) and name.encode() > answer.files[-1].name.encode()
    return None if before or behind else step(page, Rule.ABSENT, NONE)


class RecordedReads:
    """Wraps a client's reads from any member, and records them in the history."""

    def __init__(
        self, reads: AnyMember, metadata_history: MetadataHistory, client: str, world_time: Callable[[], float]
    ) -> None:
        self._reads = reads
        self._history = metadata_history
        self._client = client
        self._time = world_time

    def __getattr__(self, name: str) -> Any:
        return getattr(self._reads, name)

    async def ask(self, request: object, patience: float) -> object:
        asked = self._history.begin(self._client, request, self._time())
        answer: object = None
        try:
            answer = await self._reads.ask(request, patience)
        except DFSError as error:
            answer = error
            raise
        finally:
            if asked is not None and answer is not None:
                self._history.end(asked, answer)
        return answer


class RecordedCaller:
    """Wraps a client's requests to the leader, and records them in the history."""

    def __init__(self, caller: LeaderCaller, metadata_history: MetadataHistory, client: str, world_time: Any) -> None:
        self._caller = caller
        self._history = metadata_history
        self._client = client
        self._time = world_time

    def __getattr__(self, name: str) -> Any:
        return getattr(self._caller, name)

    def call(self, request: object, *arguments: Any, **options: Any) -> Deferred[object]:
        calling = self._caller.call(request, *arguments, **options)
        if isinstance(request, ReserveUploads):
            return calling.addCallback(self._reserved, request)
        now = self._time()
        parts = [self._history.begin(self._client, part, now) for part in parts_of(request)]
        if parts:
            return calling.addBoth(self._all_ended, request, parts)
        asked = self._history.begin(self._client, request, now)
        return calling if asked is None else calling.addBoth(self._ended, asked)

    def _reserved(self, answer: Any, request: ReserveUploads) -> Any:
        self._history.reserved(self._client, request, answer, self._time())
        return answer

    def _all_ended(self, result: Any, request: object, parts: Sequence[RequestRecord | None]) -> Any:
        answers = answers_of(request, result.value if isinstance(result, Failure) else result)
        for asked, answer in zip(parts, answers, strict=True):
            assert asked is not None
            self._history.end(asked, answer)
        return result

    def _ended(self, result: Any, asked: RequestRecord) -> Any:
        self._history.end(asked, result.value if isinstance(result, Failure) else result)
        return result
