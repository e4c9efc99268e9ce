"""Filters the history by access rights: which deleted and replaced files a user may see (doc/adr/history-rights.md).

| who | reaches |
|---|---|
| an admin; the user of a mirror, in its folder; whoever has ``dfs:GetHistory`` by name | all |
| whoever may get, put and delete a name | the files that have lost it since those rights began |
| whoever may read or list by an IAM document | S3 versions too, as S3 has it |
| anybody else | nothing |

Queries run on a view of the store that lacks the other rows.  So a hidden file is not found, and no token names it.
"""

from collections.abc import Callable
from functools import cached_property
from typing import Any, cast

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables import clock, history, queries, schema
from dfs.metaserver.tables.quoting import quoted
from dfs.metaserver.tables.records import NEVER, FileRecord, Holder
from dfs.protocol.errors import BadRequest, PermissionDenied
from dfs.protocol.messages import Action, ListFiles
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.messages.mirror_targets import MAX_MIRRORS
from dfs.protocol.messages.mirrors import mirrored_prefix
from dfs.protocol.messages.permits import PAST
from dfs.protocol.messages.rights import DELETE, GET, Tagged
from dfs.protocol.rights.beginnings import beginning_of
from dfs.protocol.rights.evaluation import Principal
from dfs.protocol.values import TAG, Properties, When

MAX_HIDDEN = 50_000  # rows that one query passes over
SCAN_ROWS = 256  # that a scan reads at once after it has met a hidden row

LIST_VERSIONS = (Action.LIST | Action.LIST_VERSIONS).value
_SEES_HISTORY = (Action.HISTORY | Action.STAT_PAST).value
_ASK_ADMIN = "ask an admin for it, or for a policy that allows dfs:GetHistory"


def tagged(name: str, properties: Properties | None) -> Tagged:
    """A name with the S3 tags among these properties."""
    own = properties.own if properties else ()
    return Tagged(name, tuple((each.key.removeprefix(TAG), each.value) for each in own if each.key.startswith(TAG)))


class Reach:
    """How far back one user sees in one store.

    :param actions: those by which an IAM document opens S3 versions to the query.
    """

    def __init__(self, store: IKeyValueStore, user: Principal, actions: int = GET) -> None:
        self._store = store
        self._user = user
        self._actions = actions
        self._hidden = 0

    @cached_property
    def _mirrored(self) -> tuple[str, ...]:
        mirrors = (mirror for _, mirror in schema.MIRRORS.page(self._store, MAX_MIRRORS))
        return tuple(mirrored_prefix(each.folder) for each in mirrors if each.user == self._user.name)

    @cached_property
    def _signed_in(self) -> int:
        """The stamp at which a person of an identity provider has signed in; 0 for a user."""
        wall_ms = self._user.since.signed_in_ms
        if not wall_ms:
            return 0
        head = queries.head(self._store)
        clocks = clock.read(self._store)
        if head is None or not clocks:
            return NEVER
        return clock.stamp_at(clocks, wall_ms, history.present_stamp(head))

    def runs_mirror(self, name: str) -> bool:
        """Whether the user runs a mirror of the name's folder, whose rounds read past moments and the feed."""
        return name.startswith(self._mirrored)

    def _is_unlimited(self, subject: str | Tagged) -> bool:
        name = subject if isinstance(subject, str) else subject.name
        return self.runs_mirror(name) or self._user.has_whole_history(subject)

    def _beginning(self, name: str) -> int:
        since = self._user.since
        return NEVER if since.is_estimate else max(beginning_of(since.beginnings, name).history, self._signed_in)

    def has_history(self, subject: str | Tagged, until: int) -> bool:
        """Whether the user reaches a file that lost this name at the stamp ``until``, which is 0 if it is not known."""
        name = subject if isinstance(subject, str) else subject.name
        if self.runs_mirror(name):
            return True
        is_early = 0 < self._beginning(name) >= until
        if is_early and not self._user.has_whole_history(subject):
            return False
        return self._user.allows(_SEES_HISTORY, subject)

    def has_file(self, file: FileRecord) -> bool:
        """Whether the user reaches a file that has lost its name."""
        subject = tagged(file.name, file.properties)
        if file.past.holder is Holder.VERSION and self._user.has_versions(self._actions, subject):
            return True
        return self.has_history(subject, file.past.until)

    def has_change(self, name: str, stamp: int) -> bool:
        """Whether the feed tells the user of a change: only if it came after the right to list began."""
        began = max(beginning_of(self._user.since.beginnings, name).list, self._signed_in)
        return stamp > began or self._user.gateway or self._is_unlimited(name)

    def has_moment(self, folder: str, stamp: int) -> bool:
        """Whether the user reaches some name of a folder at a moment."""
        parts = self._user.prefixes_with(PAST, folder)
        return self.runs_mirror(folder) or any(self._began_by(each, stamp) for each in parts)

    def _began_by(self, name: str, stamp: int) -> bool:
        return self._beginning(name) <= stamp or self._is_unlimited(Tagged(name, ()))

    def check_file(self, name: str, when: When) -> None:
        """Raises PermissionDenied for a moment before the user's rights to a name began."""
        if when.version_id is None and not when.is_deleted and not self._began_by(name, when.stamp):
            raise self._too_early(name)

    def check_listing(self, request: ListFiles, when: When) -> None:
        """Raises PermissionDenied unless the user may list a prefix at a moment.

        A listing of all names must hide none that the user may delete, or an undo would take the present file for an
        added one.  A listing by folders, or of one name, is refused only if the user reaches nothing in it.
        """
        prefix = request.prefix
        if self.runs_mirror(prefix):
            return
        parts = self._user.prefixes_with(PAST, prefix)
        if not parts:
            raise self._no_history(prefix)
        if when.is_deleted:
            return

        is_whole = not request.delimiter and request.limit > 1
        late = [each for each in parts if not self._began_by(each, when.stamp)]
        if late == parts or (late and is_whole):
            raise self._too_early(late[0])
        if is_whole and (blind := set(self._user.prefixes_with(DELETE, prefix)).difference(parts)):
            raise self._no_history(min(blind))

    def _no_history(self, prefix: str) -> PermissionDenied:
        message = f"permission denied: {self._user.name} may not see the history of {quoted(prefix or '*')}"
        return PermissionDenied(message, _ASK_ADMIN)

    def _too_early(self, name: str) -> PermissionDenied:
        message = f"permission denied: {self._user.name} got the rights to {quoted(name or '*')} after that moment"
        return PermissionDenied(message, f"choose a later moment, or {_ASK_ADMIN}")

    # ---- the view

    def view(self) -> IKeyValueStore:
        """The store without the former files and versions that the user does not reach.  It can only be read."""
        return self._store if self._user.is_unlimited else cast("IKeyValueStore", self)

    def get(self, key: bytes) -> bytes | None:
        value = self._store.get(key)
        return value if value is None or self._shows(key, value) else None

    def scan(self, start: bytes, end: bytes, limit: int, reverse: bool = False) -> list[tuple[bytes, bytes]]:
        """Scan one table as the store does.  Raises BadRequest after MAX_HIDDEN hidden rows."""
        if start[:1] not in (schema.FORMER.letter, schema.VERSIONS.letter):
            return self._store.scan(start, end, limit, reverse=reverse)

        found: list[tuple[bytes, bytes]] = []
        wanted = limit
        while len(found) < limit and not self._is_blind and (pairs := self._store.scan(start, end, wanted, reverse)):
            for pair in pairs:
                if len(found) < limit and self._shows(*pair):
                    found.append(pair)
            if len(pairs) < wanted:
                break
            start, end = (start, pairs[-1][0]) if reverse else (pairs[-1][0] + b"\0", end)
            wanted = SCAN_ROWS
        return found

    @cached_property
    def _is_blind(self) -> bool:
        """Whether the user reaches no row at all, so that none needs to be read."""
        user = self._user
        return not (self._mirrored or user.prefixes_with(PAST, "") or user.has_policies)

    def _shows(self, key: bytes, value: bytes) -> bool:
        if key[:1] == schema.FORMER.letter:
            name, until = schema.FORMER.parse(key)
            file_id = schema.FORMER.codec.decode(value).number if self._user.uses_tags else 0
            file = schema.FILES.get(self._store, file_id) if file_id else None
            is_shown = self.has_history(tagged(name, file.properties if file else None), until)
        elif key[:1] == schema.VERSIONS.letter:
            is_shown = self._shows_version(key, value)
        else:
            return True

        self._hidden += not is_shown
        if self._hidden > MAX_HIDDEN:
            message = f"more than {MAX_HIDDEN:,} deleted files here are hidden from {self._user.name}"
            raise BadRequest(message, "name a smaller folder, or ask an admin")
        return is_shown

    def _shows_version(self, key: bytes, value: bytes) -> bool:
        name, place = schema.VERSIONS.parse(key)
        if self._actions & LIST_VERSIONS and self._user.has_versions(self._actions, top_folder(name)):
            return True
        file = schema.FILES.get(self._store, schema.VERSIONS.codec.decode(value).file_id)
        if file is not None:
            return self.has_file(file)
        marker = Tagged(name, ())
        return self._user.has_versions(self._actions, marker) or self.has_history(marker, NEVER - place)


def reached[Found](
    store: IKeyValueStore, user: Principal, actions: int, question: Callable[..., Found], *arguments: Any
) -> Found:
    """Run the query ``question`` on the part of the history that the user reaches.  ``actions`` are as for Reach."""
    return question(Reach(store, user, actions).view(), *arguments)
