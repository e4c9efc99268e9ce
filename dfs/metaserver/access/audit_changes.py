"""The leader's part in the audit log of changes: it adds to each log entry who asked for it (doc/adr/audit.md).

The guard announces each request that may change something.  A command belongs to the request whose Operation object it
carries, so handlers pass nothing on, and the other commands that they propose on the way belong to nobody.

A chunk server finishes small uploads for their writers.  So the leader remembers whom it has granted each.
"""

import json
from collections import OrderedDict
from collections.abc import Callable

from attrs import define
from twisted.internet.interfaces import IDelayedCall

from dfs.codec.compile import Malformed
from dfs.metaserver.access.audit import AuditLog
from dfs.metaserver.access.audit_fields import describe
from dfs.metaserver.apply import commands
from dfs.metaserver.apply.audit import Proposal
from dfs.metaserver.apply.commands import Attribution, Command, Writer
from dfs.metaserver.apply.table import is_change, with_attribution
from dfs.metaserver.services import Services
from dfs.protocol import messages as m
from dfs.protocol.audit_lines import Line, lines_of
from dfs.protocol.messages.audit import MAX_AUDIT_FIELDS
from dfs.protocol.messages.rights import Rights
from dfs.protocol.security.logins import access_key_id
from dfs.raft.codec import MAX_PAYLOAD

TABLES_SHARE = 4  # the tables keep a quarter of DFS_AUDIT_SIZE
MAX_IN_TABLES = 256 << 20  # bytes.  Each member, snapshot and backup of the metadata has them.
LENGTH_WHEN_FULL = 2 << 20  # bytes.  On a full disk the lines in the tables grow only up to this.
LATE_TIMEOUT = 10.0  # seconds in which an entry whose answer did not come may still be applied here
MAX_LATE = 1024  # such entries
MAX_GRANTED = 16_384  # uploads whose writers are remembered; beyond it the oldest is forgotten

BY_NAME = frozenset((
    m.CreateUpload, m.ReserveUploads, m.ResumeUpload, m.BeginMultipart, m.AbortUpload, m.AbortReserved,
    m.StoreFiles, m.FinishCodedUploads, m.CommitFile, m.CompleteMultipart,
    m.DeleteFile, m.DeleteFiles, m.RenameFolder,
))  # fmt: skip
"""Requests whose success says nothing about their names.  They get a line for each name that they really change."""

_OF_THE_CLUSTER = frozenset((
    commands.FinishUploads, commands.CreateFiles, commands.ContinueRename, commands.ExpireFiles, commands.ExpireVersions
))  # fmt: skip
"""Commands that change names while no client waits for them."""


@define(eq=False)
class ClientRequest:
    """A client's request that may change something, for as long as it is being served.

    :ivar sender: gives the fields that say who has sent it.
    :ivar is_proposed: a log entry carries it.  If it takes effect, that entry writes its lines.
    """

    request: object
    row: Rights
    sender: Callable[[], Line]
    is_proposed: bool = False


class ChangeAuditor:
    """Attributes commands to their senders, and copies the lines of their outcomes to this member's audit file."""

    def __init__(self, services: Services, log: AuditLog) -> None:
        self._services = services
        self._log = log
        self._max_length = min(services.config.audit_size // TABLES_SHARE, MAX_IN_TABLES)
        self._serving: dict[int, ClientRequest] = {}
        self._granted: OrderedDict[int, bytes] = OrderedDict()
        self._length_when_full = 0
        self._late: dict[Proposal, IDelayedCall] = {}

    def stop(self) -> None:
        """Copy the lines of the entries that were applied late."""
        for proposal, timer in list(self._late.items()):
            timer.cancel()
            self.end(proposal)

    # ---- for the guard

    def announce(self, asked: ClientRequest) -> None:
        """Attribute commands to this request until :meth:`forget` is called."""
        self._serving[id(getattr(asked.request, "operation", asked.request))] = asked

    def forget(self, asked: ClientRequest) -> None:
        self._serving.pop(id(getattr(asked.request, "operation", asked.request)), None)

    def note_grants(self, asked: ClientRequest, answer: m.UploadsGranted) -> None:
        """Remember who was granted these uploads, so that a commit by a chunk server is attributed to that user."""
        fields = self._encode(asked.sender())
        for outcome in answer.outcomes:
            if outcome.granted is not None:
                self._granted[outcome.granted.file_id] = fields
        while len(self._granted) > MAX_GRANTED:
            self._granted.popitem(last=False)

    # ---- for the database

    def begin(self, command: Command, request: object, payload: bytes) -> Proposal | None:
        """Attribute a command to its sender.  Returns the Proposal whose payload is to be proposed instead, or None if
        the command is not audited.  Raises Malformed.

        :param request: see Database.propose.
        """
        is_recorded = request is not None or is_change(command) or isinstance(command, m.AbortMultipart)
        if not is_recorded and type(command) not in _OF_THE_CLUSTER:
            return None

        asked = self._serving.get(id(request or getattr(command, "operation", command)))
        attribution = self._of_request(command, asked) if asked else self._of_cluster(command)
        payload = with_attribution(attribution, payload)
        if len(payload) > MAX_PAYLOAD:
            raise Malformed(f"a log entry has at most {MAX_PAYLOAD} bytes")

        if asked is not None:
            asked.is_proposed = True
        proposal = Proposal(payload)
        self._services.machine.proposals[payload] = proposal
        return proposal

    def end(self, proposal: Proposal) -> None:
        """Forget a proposal that was applied or whose outcome this member will not learn, and copy its lines to the
        audit file.
        """
        self._late.pop(proposal, None)
        self._services.machine.proposals.pop(proposal.payload, None)
        is_full = self._services.disk_space.is_short
        for position, change in proposal.changes:
            if not is_full:  # copies must not use up the reserve that deletes need
                for line in lines_of(change, position):
                    self._log.note(line)
            for name in change.names if self._granted else ():
                self._granted.pop(name.file_id, None)

    def end_later(self, proposal: Proposal) -> None:
        """Call :meth:`end` after LATE_TIMEOUT.  The command may still be applied, though its client has gone or the
        leader has changed.
        """
        if len(self._late) < MAX_LATE:
            self._late[proposal] = self._services.runtime.reactor.callLater(LATE_TIMEOUT, self.end, proposal)
        else:
            self.end(proposal)

    def _length_limit(self) -> int:
        """How many bytes of lines the tables may keep.  On a full disk new lines take the space of old ones."""
        if not self._services.disk_space.is_short:
            self._length_when_full = 0
            return self._max_length

        # The queue may have grown under another leader since the limit was last taken.
        head = self._services.machine.head
        self._length_when_full = max(self._length_when_full, head.audit_end - head.audit_start, LENGTH_WHEN_FULL)
        return min(self._length_when_full, self._max_length)

    def _of_request(self, command: Command, asked: ClientRequest) -> Attribution:
        line = asked.sender()
        is_by_name = type(asked.request) in BY_NAME
        if not is_by_name:
            line |= describe(asked.row, asked.request)
        if isinstance(command, commands.AddKey):
            line["new_key"] = access_key_id(command.key.info.number)
        return Attribution(self._services.wall_ms(), self._length_limit(), is_by_name, self._encode(line))

    def _of_cluster(self, command: Command) -> Attribution:
        """The attribution of a command from the leader or another server.  Its lines name no user, except the writers
        of the uploads that it finishes.
        """
        by_writer: dict[bytes, list[int]] = {}
        for commit in command.commits if isinstance(command, commands.FinishUploads) else ():
            if commit.file_id in self._granted:
                by_writer.setdefault(self._granted[commit.file_id], []).append(commit.file_id)
        writers = tuple([Writer(fields, tuple(file_ids)) for fields, file_ids in by_writer.items()])

        fields = self._encode({"request": type(command).__name__})
        is_by_name = type(command) in _OF_THE_CLUSTER
        return Attribution(self._services.wall_ms(), self._length_limit(), is_by_name, fields, writers)

    def _encode(self, line: Line) -> bytes:
        """Encode an audit line as JSON, without its empty fields.  A line that is too long keeps its last two names,
        and no arguments.
        """
        fields = {key: value for key, value in line.items() if value}
        fields["member"] = self._services.config.node
        encoded = _JSON.encode(fields).encode()
        if len(encoded) <= MAX_AUDIT_FIELDS:
            return encoded

        fields.pop("arguments", None)
        return _JSON.encode(fields | {"names": fields.get("names", [])[-2:], "is_cut": True}).encode()


_JSON = json.JSONEncoder(ensure_ascii=False, separators=(",", ":"))
