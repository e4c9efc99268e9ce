"""Keeps the tags of files from a user to whom a policy denies GetObjectTagging.

Tags are stored among a file's properties, so most answers have them.  A client that changes one property sends all of
them back.  The tags that it was not shown are added again, or it would delete them unawares.

This is for clients that talk to the cluster itself.  A gateway knows which of its operations show tags, and checks
those (dfs.gateway.s3.auth.actions).
"""

from typing import Any

from attrs import evolve, fields, has

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.access.decisions import properties_of
from dfs.metaserver.tables.reach import tagged
from dfs.protocol import messages as m
from dfs.protocol.messages.recipes import Recipe
from dfs.protocol.messages.rights import version_of
from dfs.protocol.rights.evaluation import Principal
from dfs.protocol.values import TAG, Properties, without_tags

GET_TAGS = m.Action.GET_TAGS.value


def left_out(answer: Any, user: Principal, name: str = "") -> Any:
    """A copy of an answer, or of a part of it, without the tags that the user may not see.

    :param name: of the file that this part describes.
    """
    if isinstance(answer, Properties):
        return without_tags(answer) if _are_hidden(user, name, answer) else answer
    if isinstance(answer, m.FileInfo):  # the usual part, of which a listing has a thousand
        is_hidden = _are_hidden(user, answer.name, answer.properties)
        return evolve(answer, properties=without_tags(answer.properties)) if is_hidden else answer
    if isinstance(answer, tuple):
        return tuple(left_out(each, user, name) for each in answer)
    if not has(type(answer)) or isinstance(answer, m.ChunkInfo | Recipe):  # a rebuild takes the tags from a recipe
        return answer

    name = getattr(answer, "name", name)
    parts = {field.name: left_out(getattr(answer, field.name), user, name) for field in fields(type(answer))}
    return evolve(answer, **parts)


def kept(store: IKeyValueStore, user: Principal, request: m.SetProperties) -> m.SetProperties:
    """A copy of the request that keeps the file's hidden tags, except those to which it gives a new value."""
    stored = properties_of(store, version_of(request.name, request.version_id))
    if stored is None or not _are_hidden(user, request.name, stored):
        return request

    given = {each.key for each in request.properties.own}
    hidden = tuple(each for each in stored.own if each.key.startswith(TAG) and each.key not in given)
    properties = evolve(request.properties, own=request.properties.own + hidden)
    former = stored if request.former == without_tags(stored) else request.former
    return evolve(request, properties=properties, former=former)


def _are_hidden(user: Principal, name: str, properties: Properties | None) -> bool:
    file = tagged(name, properties)
    return bool(file.tags) and user.forbids(GET_TAGS, file)
