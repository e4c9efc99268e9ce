"""The terms in which the table of messages states the actions that each request needs for its authorization.

dfs.metaserver.access.guard checks them before the handler runs.
"""

import enum
from collections.abc import Callable, Iterable, Iterator
from typing import Any, NamedTuple

from attrs import evolve

from dfs.codec.record import record
from dfs.protocol import messages as m
from dfs.protocol.messages import Action
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.messages.permits import actions_of
from dfs.protocol.values import TAG, FileSpec, When

GET = Action.GET.value
PUT = Action.PUT.value
LIST = Action.LIST.value
DELETE = Action.DELETE.value
ANY = GET | PUT | LIST | DELETE
STAT = GET | Action.STAT.value
FEED = LIST | Action.LISTEN.value  # a Deny of either holds
ONLY_ADMIN = 0  # no statement gives it

_ON_MARKERS = {PUT: Action.CREATE_BUCKET.value, DELETE: Action.DELETE_BUCKET.value}
_CORS = "dfs.s3.cors"
ACTIONS_OF_SETTINGS = {
    TAG: Action.PUT_BUCKET_TAGS,
    _CORS: Action.PUT_CORS,
    "dfs.s3.encryption": Action.PUT_ENCRYPTION,
    "dfs.s3.ownership": Action.PUT_PUBLIC,
    "dfs.s3.website-index": Action.PUT_PUBLIC,
    "dfs.s3.website-error": Action.PUT_PUBLIC,
}
"""The action that sets a property of a bucket, by its key."""


class Rank(enum.Enum):
    """The lowest kind of user that may send a request."""

    GUEST = enum.auto()
    USER = enum.auto()
    GATEWAY = enum.auto()
    ADMIN = enum.auto()


@record
class Below:
    """As the subject of a permission: some name that begins with ``prefix``."""

    prefix: str


@record
class Throughout:
    """As the subject of a permission: every name that begins with ``prefix``."""

    prefix: str


@record
class Listing:
    """As the subject of a permission: a listing.  Its answer is cut down to the names that the user may list."""

    prefix: str
    delimiter: str = ""


@record
class Former:
    """As the subject of a permission: a file that had this name earlier, or is a version of it."""

    name: str
    when: When


@record
class Tagged:
    """As the subject of a permission: a name, with the S3 tags of its file for conditions."""

    name: str
    tags: tuple[tuple[str, str], ...]


@record
class Chunks:
    """As the subject of a permission: the chunks of a file, or of content that another file includes.  Those of an
    upload need PUT instead.
    """

    file_id: int
    shown_by: m.ShownBy | None


Named = str | Tagged | Below | Throughout | Listing
type Subject = Named | Former | Chunks | int
"""A file id stands for the name that the file or upload has now, or had last."""

type Need = tuple[int, Subject]
"""At least one of these actions."""


def on_name(actions: int, name: str) -> int:
    """The actions as they apply to this name: to store or delete the marker of a top folder is to create or delete a
    bucket.
    """
    return _ON_MARKERS[actions] if actions in _ON_MARKERS and name == top_folder(name) else actions


def name_of(subject: Named | Former) -> str:
    if isinstance(subject, str):
        return subject
    return subject.name if isinstance(subject, Tagged | Former) else subject.prefix


class Rights(NamedTuple):
    """The permissions that one kind of request needs.

    :ivar needs: of a request; the user must have each.
    :ivar changes: the request changes something, and so stands in the audit log.
    :ivar login: guests of an open cluster may not ask either: they could keep a way in, or lock themselves out.
    :ivar for_own_keys: users of a lower rank may ask it about their own keys.
    """

    needs: Callable[[Any], Iterable[Need]] = lambda request: ()
    rank: Rank = Rank.USER
    changes: bool = False
    login: bool = False
    for_own_keys: bool = False


def each_of(actions: int, subject: Subject) -> list[Need]:
    """The permissions that a request needs if it needs every one of these actions on the subject."""
    return [(action.value, subject) for action in Action(actions)]


def on_file(actions: int, subject: str | int, when: When | None = None) -> list[Need]:
    """The permissions needed for these actions on a file.  An S3 version takes the same as the present file, and the
    rest of the past takes one more.
    """
    if when is None:
        return [(actions, subject)]
    former = Former(subject, when) if isinstance(subject, str) else subject
    if when.version_id is not None and isinstance(subject, str):
        return [(actions, former)]
    return [(actions, former), ((Action.HISTORY if actions == GET else Action.STAT_PAST).value, former)]


def on_files(actions: int, *files: m.GetFile | m.DeleteFile) -> list[Need]:
    subjects = [(each, getattr(file, "when", None)) for file in files for each in (file.name, file.file_id)]
    return [need for subject, when in subjects if subject is not None for need in on_file(actions, subject, when)]


def on_source(source: m.Source) -> list[Need]:
    return on_file(GET, source.name, None if source.version_id is None else When(version_id=source.version_id))


def on_upload(request: Any) -> list[Need]:
    return [(PUT, request.file_id)]


def to_upload(request: m.CreateUpload) -> list[Need]:
    """The permissions needed to begin an upload.  No action allows a backup of the metadata, so only an admin stores
    one.
    """
    is_backup = request.part is not None and not request.part.owner
    return [(ONLY_ADMIN, request.name)] if is_backup else to_write(request.name, request.spec)


def to_write(name: str, spec: FileSpec | None) -> list[Need]:
    """The permissions needed to store a file with this spec.  Only an admin sets the time of a file."""
    found: list[Need] = [(ONLY_ADMIN if spec is not None and spec.provenance else PUT, name)]
    if spec is not None and spec.patch is not None:  # as for a copy: the new file may get other tags
        found.append((GET, name))
    if spec is not None and spec.lock:
        found += each_of(Action.PUT_RETENTION * bool(spec.lock.mode) | Action.SET_HOLD * spec.lock.legal_hold, name)
    return found


def to_upload_all(request: m.ReserveUploads | m.StoreFiles) -> list[Need]:
    return [need for upload in request.uploads for need in to_write(upload.name, upload.spec)]


def to_move(source: Subject, target: Subject, replace: bool) -> list[Need]:
    """The permissions needed to rename.  Without GET a user could move a file to where they may read it."""
    return [(GET, source), (DELETE, source), (PUT, target), *([(DELETE, target)] if replace else [])]


def to_rename_folder(request: m.RenameFolder) -> Iterator[Need]:
    """The permissions needed to rename a folder.  A top folder takes its settings along, so on one a rename needs all
    that the right of that name gives.
    """
    for actions, subject in to_move(Throughout(request.folder), Throughout(request.target), request.replace):
        assert isinstance(subject, Throughout)
        yield from each_of(actions_of(actions) if subject.prefix == top_folder(subject.prefix) else actions, subject)


def to_restore(request: m.RestoreFile) -> list[Need]:
    if not request.name:
        return each_of(PUT | Action.RESTORE, request.file_id)
    return [*to_move(request.file_id, request.name, False), (Action.HISTORY.value, request.file_id)]


def to_erase(subject: str | int, bypass: bool = False) -> list[Need]:
    return each_of(DELETE | Action.ERASE | Action.BYPASS * bypass, subject)


def to_lock(request: m.SetLock) -> list[Need]:
    hold = {None: 0, True: Action.SET_HOLD, False: Action.SET_HOLD | Action.PUT_HOLD}[request.legal_hold]
    retention = Action.PUT_RETENTION * (request.retention is not None or request.legal_hold is None)
    return each_of(hold | retention | Action.BYPASS * request.bypass, version_of(request.name, request.version_id))


def to_describe(request: m.SetProperties) -> Iterator[Need]:
    """The permissions needed to change a file's properties.  Tags have actions of their own."""
    if request.name == top_folder(request.name):
        yield from each_of(actions_of(PUT) & ~Action.PUT_RETENTION.value, request.name)
        return
    changed = changed_keys(request)
    file = version_of(request.name, request.version_id)
    if changed - {TAG}:
        yield PUT, file
    if TAG in changed or not changed:
        has_tags = any(each.key.startswith(TAG) for each in request.properties.own)
        yield int(Action.PUT_TAGS | (0 if has_tags else Action.DELETE_TAGS) | (0 if changed else PUT)), file


def to_describe_folder(request: m.SetFolderProperties) -> Iterator[Need]:
    """The permissions needed to change a bucket's properties.  Who may create a bucket may set its website, as the
    right to write always could.
    """
    yield sum({*ACTIONS_OF_SETTINGS.values(), Action.DELETE_CORS}), request.folder
    for key in sorted(changed_keys(request)):
        action = ACTIONS_OF_SETTINGS.get(key, Action.CREATE_BUCKET)
        if key == _CORS and not request.properties.get(_CORS):
            action = Action.DELETE_CORS
        elif action is Action.PUT_PUBLIC:
            action |= Action.CREATE_BUCKET
        yield action.value, request.folder


def version_of(name: str, version_id: int | None) -> str | Former:
    """The subject that stands for a version of a name, or with None for its present file."""
    return name if version_id is None else Former(name, When(version_id=version_id))


def changed_keys(request: m.SetProperties | m.SetFolderProperties) -> set[str]:
    """The keys whose values may change, with TAG for any tag and "" for what has no key."""
    new = request.properties
    former = request.former
    if former is None:
        return {"", TAG}
    keys = {TAG if each.key.startswith(TAG) else each.key for each in set(new.own) ^ set(former.own)}
    return keys if evolve(new, own=former.own) == former else keys | {""}


def to_publish(request: m.SetPublic) -> list[Need]:
    """The permissions needed to change a bucket's public access.  Making names public needs each action that it gives,
    so nobody gains one that way.
    """
    rules = m.Public(request.policy or m.PublicPolicy(), request.acl or 0).rules(request.folder)
    if request.block is not None:  # it may bring any stored rule into force
        rules = (m.Rule(request.folder, m.Right.ALL),)
    is_removal = request.policy == m.PublicPolicy() and request.acl is None and request.block is None
    given = [need for rule in rules for need in each_of(rule.rights & ANY, Throughout(rule.prefix))]
    return [((Action.DELETE_PUBLIC if is_removal else Action.PUT_PUBLIC).value, request.folder), *given]


def on_folder(actions: Action) -> Callable[[Any], Iterable[Need]]:
    """Make the function that says that a request needs one of these actions on its ``folder``."""
    return lambda request: [(actions.value, request.folder)]


def needs(of_request: Callable[[Any], Iterable[Need]]) -> Rights:
    """The Rights of a request that the audit log treats as a read."""
    return Rights(of_request)


def changes(of_request: Callable[[Any], Iterable[Need]]) -> Rights:
    """The Rights of a request that changes something."""
    return Rights(of_request, changes=True)


ANY_USER = Rights()
ADMIN_READ = Rights(rank=Rank.ADMIN)
ADMIN_CHANGE = Rights(rank=Rank.ADMIN, changes=True)
KEY_CHANGE = Rights(rank=Rank.ADMIN, changes=True, login=True)
OWN_KEY_READ = ADMIN_READ._replace(for_own_keys=True)
OWN_KEY_CHANGE = KEY_CHANGE._replace(for_own_keys=True)
