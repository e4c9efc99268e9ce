"""The side effects of requests: actions that need no Allow, but that a Deny refuses.

Some requests have the effect of an action that their row in the table of messages does not require, because the rights
by prefix have always allowed them without it.  A user needs no Allow for such an action, but a Deny of it holds.
"""

from collections.abc import Iterable, Iterator
from typing import Any

from dfs.protocol import messages as m
from dfs.protocol.messages import Action
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.messages.rights import ACTIONS_OF_SETTINGS, Former, Need, changed_keys, version_of
from dfs.protocol.values import TAG, Properties

_OF_ALL_SETTINGS = sum({action.value for action in ACTIONS_OF_SETTINGS.values()})
SIDE_ACTIONS = _OF_ALL_SETTINGS | (Action.DELETE_TAGS | Action.DELETE_PUBLIC).value
"""All that :func:`side_effects` can name."""


def side_effects(request: object) -> Iterator[Need]:
    """Yield actions that must not be denied, each with the name or the id that it would change.

    A bucket has the properties of its marker until others are set, so any file that gets properties may change a
    bucket's settings.  The actions of settings count only if the subject turns out to be a marker."""
    match request:
        case m.SetPublic() if request.policy == m.PublicPolicy():
            yield Action.DELETE_PUBLIC.value, request.folder
        case m.SetFolderProperties():
            yield _of_settings(changed_keys(request)) & Action.PUT_PUBLIC.value, request.folder
        case m.RenameFile() | m.RenameFolder() | m.ComposeFile() | m.RestoreFile() if source_of(request) is not None:
            target = request.name if isinstance(request, m.RestoreFile) else request.target
            if target and target == top_folder(target):
                yield _OF_ALL_SETTINGS, target
        case m.SetProperties():
            yield actions_of_marker(request.properties), request.name
            if TAG in changed_keys(request) and TAG not in _keys(request.properties):
                yield Action.DELETE_TAGS.value, version_of(request.name, request.version_id)
        case _:
            for part in (request, *getattr(request, "uploads", ())):
                if isinstance(properties := getattr(part, "properties", None), Properties):
                    yield actions_of_marker(properties), _subject(part)


def source_of(request: object) -> str | Former | int | None:
    """The file whose properties the request gives to its target, if there is one.  They narrow its side effects."""
    match request:
        case m.RenameFile():
            return request.name
        case m.RenameFolder() if request.folder != top_folder(request.folder):  # a bucket keeps its settings
            return request.folder
        case m.ComposeFile(properties=None, sources=[first, *_]):
            return version_of(first.name, first.version_id)
        case m.RestoreFile():
            return request.file_id
    return None


def actions_of_marker(properties: Properties) -> int:
    """The actions of the settings that a marker with these properties gives its bucket."""
    return _of_settings(_keys(properties))


def _keys(properties: Properties) -> set[str]:
    return {TAG if each.key.startswith(TAG) else each.key for each in properties.own}


def _of_settings(keys: Iterable[str]) -> int:
    return sum({ACTIONS_OF_SETTINGS[key].value for key in keys if key in ACTIONS_OF_SETTINGS})


def _subject(part: Any) -> str | int:
    """The name or the id of the file that gets the properties."""
    if isinstance(part, m.ComposeFile):
        return part.target
    subject: str | int = part.file_id if isinstance(part, m.CommitFile) else part.name
    return subject
