"""Which actions of a policy a request takes.  The table of messages states its needs as rights, which are coarser.

A change that is not named here takes every action of the right that it needs, so a new request opens nothing.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from attrs import evolve

from dfs.metaserver.access import public
from dfs.protocol import messages as m
from dfs.protocol.messages import Action, Permit, Right, User, table
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.messages.permits import ALL_ACTIONS, ON_OBJECTS, actions_of
from dfs.protocol.messages.rights import Below, Need
from dfs.protocol.values import TAG

_CORS = "dfs.s3.cors"
_LISTINGS: dict[type[Any], int] = {
    m.ListVersions: Action.LIST | Action.LIST_VERSIONS,
    m.ListMultiparts: Action.LIST_UPLOADS,
}
_ONE_OF = _LISTINGS | {
    m.GetFile: Action.GET | Action.STAT,
    m.GetFileAt: Action.GET | Action.STAT,
    m.ListParts: Action.PUT | Action.LIST_PARTS | Action.ABORT_UPLOAD,  # each of them looks the upload up
    m.AbortMultipart: Action.ABORT_UPLOAD,
    m.GetExpiry: Action.GET_LIFECYCLE | Action.PUT_LIFECYCLE | Action.DELETE_BUCKET,
    m.SetExpiry: Action.PUT_LIFECYCLE,
    m.SetVersioning: Action.PUT_VERSIONING,
    m.SetLocking: Action.PUT_LOCKING,
    m.SetEventRules: Action.PUT_NOTIFICATION,
}
_ERASING = (m.EraseVersion, m.EraseOlderVersion, m.PurgeFile)
_PLAIN = public.REQUESTS | {m.ResumeUpload, m.MarkDeleted, m.RenameFile, m.RenameFolder, m.RemoveFolder, *_ERASING}
_ON_MARKERS: dict[int, int] = {Right.WRITE: Action.CREATE_BUCKET, Right.DELETE: Action.DELETE_BUCKET}
_OF_PROPERTIES = {
    TAG: Action.PUT_BUCKET_TAGS,
    _CORS: Action.PUT_CORS,
    "dfs.s3.encryption": Action.PUT_ENCRYPTION,
}


def permits(user: User, request: object, need: Need) -> bool:
    """Whether the user's policies meet this need of the request."""
    right, subject = need
    if isinstance(subject, Below):
        places = [subject.prefix, *(each.prefix for each in user.allowed if each.prefix.startswith(subject.prefix))]
        return any(user.actions(place) & int(_ONE_OF.get(type(request), right)) for place in places)
    if not isinstance(subject, str) or not right:
        return False
    held = user.actions(subject, throughout=isinstance(request, m.RenameFolder | m.SetPublic | m.MoveMirror))
    return all(held & int(choice) for choice in _choices(request, right, subject))


def denies(user: User, request: object, need: Need) -> bool:
    """Whether a denial stands against this need, whatever allows it."""
    return not permits(evolve(user, allowed=(Permit("", ALL_ACTIONS),)), request, need)


def for_listing(user: User, request: object) -> User:
    """The user with LIST where this kind of listing is allowed, since that right decides which names it shows."""
    if (wanted := _LISTINGS.get(type(request))) is None:
        return user
    allowed = tuple(Permit(each.prefix, Action.LIST) for each in user.allowed if each.actions & wanted)
    denied = tuple(Permit(each.prefix, Action.LIST) for each in user.denied if each.actions & wanted)
    return evolve(user, allowed=allowed, denied=denied)


def _choices(request: Any, right: Right, name: str) -> Iterator[int]:
    """Yield the sets of actions that a request requires, as bit masks.  The user needs one action of each."""
    kind, is_marker = type(request), name == top_folder(name)
    if kind in _ONE_OF:
        yield _ONE_OF[kind]
    elif kind is m.SetPublic:
        is_removal = request.policy == m.PublicPolicy() and request.acl is None and request.block is None
        yield right if right is not Right.MANAGE else Action.DELETE_PUBLIC if is_removal else Action.PUT_PUBLIC
    elif kind is m.SetLock:
        yield from _to_lock(request)
    elif kind is m.SetFolderProperties:
        yield sum(_OF_PROPERTIES.values()) | Action.DELETE_CORS
        of_keys = _OF_PROPERTIES if request.properties.get(_CORS) else _OF_PROPERTIES | {_CORS: Action.DELETE_CORS}
        yield from (of_keys.get(key, Action.CREATE_BUCKET) for key in _changed(request))
    elif kind is m.SetProperties and not is_marker:
        yield from _to_describe(request)
    elif kind is m.MoveMirror or not table.rights_of(kind).changes:
        yield int(right) | (_ON_MARKERS.get(right, 0) if is_marker else 0)
    elif kind in _PLAIN and not (kind is m.RenameFolder and is_marker):  # that takes the settings along
        yield from _plain(request, right, is_marker)
    else:
        yield from Action(actions_of(right) if is_marker else actions_of(right) & ON_OBJECTS)


def _plain(request: Any, right: Right, is_marker: bool) -> Iterator[int]:
    yield Action.BYPASS if right is Right.MANAGE else _ON_MARKERS.get(right, right) if is_marker else right
    if isinstance(request, _ERASING):
        yield Action.ERASE
    for part in (request, *getattr(request, "uploads", ())) if right is Right.WRITE else ():
        if (spec := getattr(part, "spec", None)) and spec.lock:
            yield from [Action.PUT_RETENTION] * bool(spec.lock.mode) + [Action.PUT_HOLD] * spec.lock.legal_hold


def _to_lock(request: m.SetLock) -> Iterator[int]:
    if request.retention is not None or request.legal_hold is None:
        yield Action.PUT_RETENTION
    if request.legal_hold is not None:
        yield Action.PUT_HOLD
    if request.bypass:
        yield Action.BYPASS


def _to_describe(request: m.SetProperties) -> Iterator[int]:
    changed = _changed(request)
    if changed - {TAG}:
        yield Action.PUT
    if TAG in changed or not changed:
        has_tags = any(each.key.startswith(TAG) for each in request.properties.own)
        yield Action.PUT_TAGS | (0 if has_tags else Action.DELETE_TAGS) | (0 if changed else Action.PUT)


def _changed(request: m.SetProperties | m.SetFolderProperties) -> set[str]:
    """The keys whose values may change, with TAG for any tag and "" for what has no key."""
    new, former = request.properties, request.former
    if former is None:
        return {"", TAG}
    keys = {TAG if each.key.startswith(TAG) else each.key for each in set(new.own) ^ set(former.own)}
    return keys if evolve(new, own=former.own) == former else keys | {""}
