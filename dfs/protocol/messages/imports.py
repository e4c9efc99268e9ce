"""Messages for the notes that `dfs import` keeps in the metadata, outside the folders (doc/adr/import.md)."""

from typing import Annotated

from dfs.codec.fields import AtMost, Text
from dfs.codec.record import record
from dfs.protocol.messages.files import Operation

NOTE_PAGE = 256
MOVE_NOTE = "move "
"""With a top folder behind it, the subject of the note that this folder is half moved.  The value is its source."""
TRANSIENT_NOTE = "transient "
"""With a disk's name behind it, the subject of the note that this disk is deleted with its container.  The value is
its folder.  `dfs serve` writes it, and a move is refused while it is there."""
PUBLIC_NOTE = "environment public "
WEBHOOK_NOTE = "environment webhook "
"""With the name of a bucket or of a webhook behind them, the subjects of the notes that the environment of `dfs serve`
has made that public, or has added that (dfs.cli.environment_marks)."""
ENVIRONMENT_MARK = "environment of "
"""With the name of a machine behind it, the value of those notes, and the origin of a key that the environment gave."""
FORMER_MARK = f"{ENVIRONMENT_MARK}an earlier start"
"""The origin of a key that the environment gave, and names no more.  Any start that names another key revokes it."""
DOUBTED_MARK = "perhaps an earlier environment"
"""The origin of a chosen key of admin that is older than the marks, and that the environment does not name."""
KEYS_NOTE = "environment keys "
"""With ``checked`` behind it, the subject of the note that a start has looked for such keys."""

NoteSubject = Annotated[str, Text(512)]

IMPORT_KEY = "dfs.import"
MOVED_KEY = "dfs.move"
"""The properties of a bucket that hold the record of its import.  A move keeps it under MOVED_KEY.  So 0.4.0, which
would follow its erasing, takes the files for dfs's own."""


@record
class ImportNote:
    """A key and a value that `dfs import` keeps in the metadata.  Only admins read and write these."""

    subject: NoteSubject
    value: Annotated[str, Text(512)]


@record
class SetImportNote:
    """Store a note.  An empty value removes it."""

    operation: Operation
    note: ImportNote


@record
class ListImportNotes:
    """List the notes whose subjects sort after ``after``."""

    after: NoteSubject


@record
class ImportNotePage:
    """A page of notes, sorted by subject.  An empty page is the end."""

    notes: Annotated[tuple[ImportNote, ...], AtMost(NOTE_PAGE)]
