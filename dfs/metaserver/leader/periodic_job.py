"""Names the periodic jobs of a leader, so that a request or another job can wake one.

What each job does, how often it runs and which alarms it owns is in dfs.metaserver.background.leadership.
"""

import enum


class PeriodicJob(enum.StrEnum):
    """A periodic job of the leader.  The value is its name in the log."""

    FORKS = "forks"
    TABLE_CHANGES = "table changes"
    FAILURE_DETECTOR = "failure detector"
    REPAIR = "repair"
    GARBAGE = "garbage"
    TRIMS = "trims"
    CONVERSION = "coding"
    WALK = "walk"
    SWEEP = "sweep"
    NODE_ADMIN = "node admin"
    WARNINGS = "warnings"
    CENSUS = "census"
    EVENTS = "events"
    SPACE_SAMPLES = "space samples"
    EXPIRED_UPLOADS = "expired uploads"
    MULTIPART_UPLOADS = "multipart uploads"
    CLOSED_DRAFTS = "closed drafts"
    IDLE_DRAFTS = "idle drafts"
    RESERVED_IDS = "reserved ids"
    DELETED_FILES = "deleted files"
    USAGE = "usage"
    STORED_BYTES = "stored bytes"
    NAME_ROWS = "rows of names"
    FOLDER_RENAMES = "folder renames"
    EXPIRED_FILES = "expired files"
    HISTORY = "history"
    FEED_READERS = "feed readers"
    TRASH_FOR_SPACE = "room"
    USER_KEYS = "user keys"
    CLUSTER_TIME = "cluster time"
    CLOCK = "clock"
    MEMBER_IDENTITIES = "member identities"
    FEATURE_LEVEL = "feature level"
    STATE_CHECK = "state check"
    DISK_SPACE = "disk space"
    PACE = "pace"
