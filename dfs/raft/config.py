"""The settings of a Raft member.  The defaults are for production; tests and simulation make them small."""

import hashlib
from collections.abc import Mapping

from attrs import field, frozen

from dfs.raft.core.types import Config
from dfs.raft.membership import Configuration, encode_configuration
from dfs.raft.storage.log import SEGMENT_LENGTH

FEATURE_LEVEL = 1


@frozen
class NodeConfig:
    """The settings of one Raft member.

    :ivar node: its name; one of ``members`` unless it joins.
    :ivar members: every founder's name and address; the same on each of them.  Once a cluster was founded they only
        say where those that they name are reached: who belongs is in the log.
    :ivar cluster_id: 16 bytes, or None to derive it from ``members``.
    :ivar join: if the folder is new, begin with an empty log and wait to be added (RaftNode.change) to the cluster of
        ``cluster_id``, which must be given; a folder that holds a log already goes on as what it is.  Its
        ``members`` have to name whoever may lead when it is added: before it holds a log it answers only those.
    :ivar tick: seconds; the other times are in ticks.
    :ivar max_disk_lag: seconds for which a leader's slow disk may lag behind those of the others.
    :ivar trailing_length: so many bytes at the end of the log stay, also when the state machine holds them durably.
    :ivar trailing_entries: for tests: at most so many entries stay behind the durable state, also for lagging members.
    :ivar sync_interval: seconds between syncs of the state machine, if something was applied.  Half as long
        after the last entry was applied, it is synced too.
    :ivar sync_entries: so many applied entries also cause a sync.
    :ivar piece_length: bytes of one piece of a snapshot, at most 1 MiB.
    :ivar window_pieces: how many pieces may be on their way to one follower.
    :ivar spare_length: the log waits as on a full disk when the state machine could write fewer bytes than this.
    :ivar append_length: bytes of entries in one message, at most (one entry always goes).
    :ivar append_window: how many such messages may be on their way to one follower.
    :ivar queued_length: bytes of proposals that may wait for the next turn of the loop.
    """

    node: str
    members: Mapping[str, str]
    cluster_id: bytes | None = None
    join: bool = field(default=False)
    tick: float = 0.05
    heartbeat_ticks: int = 2
    election_ticks: int = 10
    max_disk_lag: float = 10.0
    trailing_length: int = SEGMENT_LENGTH
    trailing_entries: int | None = None
    sync_interval: float = 10.0
    sync_entries: int = 50_000
    piece_length: int = field(default=256 << 10)
    window_pieces: int = 4
    segment_length: int = SEGMENT_LENGTH
    spare_length: int = 0
    append_length: int = 256 << 10
    append_window: int = 8
    queued_length: int = 64 << 20

    @piece_length.validator
    def _check_piece(self, _: object, value: int) -> None:
        if not 0 < value <= 1 << 20:
            raise ValueError(f"a snapshot piece must have 1 byte to 1 MiB, not {value} bytes")

    @join.validator
    def _check_join(self, _: object, value: bool) -> None:
        if value and self.cluster_id is None:
            raise ValueError("a server that joins needs the cluster id")
        if not value and self.node not in self.members:
            raise ValueError(f"{self.node} is not among the members {', '.join(sorted(self.members))}")

    @property
    def election_timeout(self) -> float:
        """The shortest election time-out, in seconds."""
        return self.election_ticks * self.tick

    def founding(self) -> Configuration:
        """The configuration for log entry 1, if this member founds (bootstraps) the cluster."""
        cluster = self.cluster_id or derived_cluster_id(self.members)
        return Configuration(tuple(sorted(self.members)), cluster=cluster, level=FEATURE_LEVEL)

    def founding_payload(self) -> bytes:
        """The payload of log entry 1, or b"" for a member that joins and learns the membership from the others."""
        return b"" if self.join else encode_configuration(self.founding())

    def core_config(self) -> Config:
        """The settings that the Raft core needs."""
        return Config(
            me=self.node,
            election_ticks=self.election_ticks,
            heartbeat_ticks=self.heartbeat_ticks,
            max_lag_ticks=round(self.max_disk_lag / self.tick),
            message_bytes=self.append_length,
            window_messages=self.append_window,
        )


def derived_cluster_id(members: Mapping[str, str]) -> bytes:
    """Derive the 16-byte cluster id from the member list, the same on every founder: SHA-256 over its sorted,
    length-prefixed pairs.
    """
    digest = hashlib.sha256(b"dfs cluster id 1")
    for name, address in sorted(members.items()):
        for text in (name.encode(), address.encode()):
            digest.update(len(text).to_bytes(4, "big") + text)
    return digest.digest()[:16]
