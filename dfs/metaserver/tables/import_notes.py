"""Reads the notes of `dfs import`."""

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables.schema import FOLDERS, IMPORT_NOTES
from dfs.protocol.messages.imports import MOVE_NOTE, NOTE_PAGE, ImportNote


def page(store: IKeyValueStore, after: str) -> tuple[ImportNote, ...]:
    return tuple(note for _, note in IMPORT_NOTES.page(store, NOTE_PAGE, start=(after + "\0",)))


def half_moved(store: IKeyValueStore) -> dict[str, str]:
    """The source URL of each folder whose import has not ended, by folder.  Removed folders, which have no properties,
    are left out.
    """
    notes = (note for note in page(store, MOVE_NOTE) if note.subject.startswith(MOVE_NOTE))
    sources = {note.subject.removeprefix(MOVE_NOTE): note.value for note in notes}
    return {name: url for name, url in sources.items() if (at := FOLDERS.get(store, name)) and at.settings.properties}
