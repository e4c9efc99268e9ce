"""Queries for lifecycle expiration: a folder's rules, the names that are due, and which files and versions are too
old."""

from collections.abc import Sequence
from itertools import islice
from os.path import commonprefix

from attrs import define, field

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables import clock, history, queries, schema
from dfs.metaserver.tables.records import NEVER, FileRecord
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.limits import MAX_TOGETHER
from dfs.protocol.messages import Expiry, ExpiryRule
from dfs.protocol.messages.history import Version

MAX_REST_MS = 3_600_000  # between two checks of the same thing; a tenth of the shortest age if that is less
COUNTING_REST_MS = 60_000  # the same where a rule goes by the number of versions alone
PAGE_ROWS = MAX_TOGETHER  # names or versions that are read at a time


def get_expiry(store: IKeyValueStore, folder: str) -> Expiry:
    record = schema.EXPIRY.get(store, folder)
    return Expiry(()) if record is None else record.expiry


# ---- rules


def _is_for_names(rule: ExpiryRule) -> bool:
    return rule.enabled and bool(rule.after_ms or rule.older_after_ms or rule.lone_markers)


def rules_for(expiry: Expiry, name: str) -> list[ExpiryRule]:
    """The rules by which a file or a version of this name may expire."""
    return [rule for rule in expiry.rules if name.startswith(rule.prefix) and _is_for_names(rule)]


def common_prefix(expiry: Expiry) -> str | None:
    """The common prefix of the rules for files and versions, or None if there are none."""
    prefixes = [rule.prefix for rule in expiry.rules if _is_for_names(rule)]
    return commonprefix(prefixes) if prefixes else None  # noqa: RUF071 - names, not paths


def rest_ms(rules: Sequence[ExpiryRule]) -> int:
    """The pause between two checks under these lifecycle rules, and so how late something may expire."""
    ages = [age for rule in rules for age in (rule.after_ms, rule.uploads_after_ms)]
    ages += [10 * COUNTING_REST_MS if rule.keeps_only_newest else rule.older_after_ms for rule in rules]
    return max(1, min([MAX_REST_MS, *(age // 10 for age in ages if age)]))


# ---- what is due


def folder_due_ms(store: IKeyValueStore, folder: str) -> int:
    """The cluster time at which a folder's rules need the leader, apart from the names that are due; or NEVER.

    That is at once while some names have no due time, and now and then while a rule covers a multipart upload.
    """
    record = schema.EXPIRY.get(store, folder)
    if record is None:
        return NEVER
    if record.scheduled != schema.ALL_COUNTED:
        return 0
    return record.due_ms if has_uploads(store, record.expiry) else NEVER


def has_uploads(store: IKeyValueStore, expiry: Expiry) -> bool:
    """Whether one of these rules may end a multipart upload that is open now."""
    prefixes = (rule.prefix for rule in expiry.rules if rule.enabled and rule.uploads_after_ms)
    return any(schema.OPEN_MULTIPARTS.scan(store, 1, prefix) for prefix in prefixes)


def next_name_ms(store: IKeyValueStore) -> int:
    """The cluster time at which the next name is due, or NEVER."""
    return next((schema.DUE_NAMES.parse(key)[0] for key, _ in schema.DUE_NAMES.scan(store, 1)), NEVER)


def due_names(store: IKeyValueStore, now_ms: int) -> list[str]:
    """The first page of the names that are due for expiry."""
    table = schema.DUE_NAMES
    return [table.parse(key)[1] for key, _ in store.scan(table.letter, table.prefix(now_ms + 1), PAGE_ROWS)]


# ---- files


def is_marker(file: FileRecord) -> bool:
    """Whether the file is a folder's marker: empty, with a name that ends in a slash.  Markers of folders never expire:
    a bucket would go with its last file.
    """
    return file.name.endswith("/") and not file.size


def lifetime_ms(rules: Sequence[ExpiryRule], file: FileRecord) -> int:
    """The age at which a file expires by the rules for its name; 0 is never."""
    ages = (rule.after_ms for rule in rules if rule.after_ms and rule.matches(file.size, file.properties))
    return 0 if is_marker(file) else min(ages, default=0)


def is_expired(expiry: Expiry, file: FileRecord, age_ms: int) -> bool:
    return 0 < lifetime_ms(rules_for(expiry, file.name), file) <= age_ms


def expired_files(store: IKeyValueStore, expiry: Expiry, names: Sequence[str], now_ms: int) -> tuple[int, ...]:
    """The ids of the files with these names that are too old."""
    first = schema.CLOCKS.page(store, 1)
    offset_ms = first[0][1].number if first else 0
    return tuple(
        file_id
        for file_id in (queries.named(store, name) for name in names)
        if file_id is not None
        and (file := schema.FILES.get(store, file_id))
        and is_expired(expiry, file, clock.file_age_ms(file, now_ms, offset_ms))
    )


# ---- versions


def covers(rule: ExpiryRule, older: Version) -> bool:
    """Whether an older version passes the rule's filter.  A delete marker passes none."""
    return rule.filter is None if older.info is None else rule.matches(older.info.size, older.info.properties)


@define
class VersionScan:
    """A scan of all versions of one name for expired ones, newest first, a page at a time.

    :ivar index: the log entry as of which it began.
    :ivar due_ms: when the first of those that were seen expires, or may be tried again; None: never.
    :ivar old: those of the last page that are too old, each with its rule if that holds only while its filter matches.
    :ivar newer: the last that was seen, with its stamp.  ``rank`` is its place among the older versions.
    """

    name: str
    index: int | None = None
    due_ms: int | None = None
    old: list[tuple[Version, ExpiryRule | None]] = field(factory=list)
    newer: tuple[Version, int] | None = None
    rank: int = 0
    is_over: bool = False

    def read(self, store: IKeyValueStore, rules: Sequence[ExpiryRule], now_ms: int) -> None:
        """Read the next page of versions, and put the expired ones in ``old``.  A version's age as a noncurrent one
        counts from when the next newer one came.  A lone delete marker also expires at the age of files.
        """
        if self.index is None:
            self.index = Transaction.for_reading(store).head.index

        below = self.newer[1] if self.newer else NEVER
        self.old = []
        page = list(islice(history.versions_of(store, self.name, below, PAGE_ROWS), PAGE_ROWS)) if rules else []
        for version, stamp in page:
            if self.newer is not None:
                self.rank += 1
                rule = self._strictest_rule(rules, version)
                if rule and self._note_due(store, version, _came_ms(*self.newer), rule.older_after_ms) <= now_ms:
                    self.old.append((version, rule if rule.filter else None))
            self.newer = version, stamp

        self.is_over = len(page) < PAGE_ROWS
        # A delete marker that is the only version of its name expires too.
        if self.is_over and not self.rank and self.newer is not None and self.newer[0].info is None:
            ages = [0 if rule.lone_markers else rule.after_ms for rule in rules if rule.lone_markers or rule.after_ms]
            if ages and self._note_due(store, self.newer[0], _came_ms(*self.newer), min(ages)) <= now_ms:
                self.old.append((self.newer[0], None))

    def _strictest_rule(self, rules: Sequence[ExpiryRule], version: Version) -> ExpiryRule | None:
        """The rule by which a noncurrent version of the present rank expires first, if any applies."""
        by_rank = (rule for rule in rules if rule.older_after_ms and self.rank > rule.keep_older)
        applying = (rule for rule in by_rank if covers(rule, version))
        return min(applying, key=lambda rule: rule.older_after_ms, default=None)

    def _note_due(self, store: IKeyValueStore, version: Version, since_ms: int, age_ms: int) -> int:
        """Note and return when a version expires.  One under a legal hold is checked again when its lock changes."""
        due_ms = max(0, since_ms + age_ms)
        lock = version.info and version.info.spec and version.info.spec.lock
        if lock and version.info:
            if lock.legal_hold:
                return NEVER
            due_ms = max(due_ms, _unlocked_ms(store, version.info.file_id))
        self.due_ms = min(due_ms, NEVER if self.due_ms is None else self.due_ms)
        return due_ms


def _came_ms(version: Version, stamp: int) -> int:
    """The cluster time at which a version was written.  For an imported version that may be negative."""
    return stamp // 1000 - (version.provenance.age_ms if version.provenance else 0)


def _unlocked_ms(store: IKeyValueStore, file_id: int) -> int:
    """The earliest cluster time at which a file's retention can end: its deadline
    (dfs.metaserver.apply.files.locks)."""
    return queries.readable_file(store, file_id).past.deadline_ms


def read_versions(store: IKeyValueStore, expiry: Expiry, scans: Sequence[VersionScan], now_ms: int) -> None:
    """Advance the unfinished scans by a page each, until about a page of versions has been read."""
    left = PAGE_ROWS
    for scan in (each for each in scans if not each.is_over):
        rank = scan.rank
        scan.read(store, rules_for(expiry, scan.name), now_ms)
        left -= 1 + scan.rank - rank
        if left <= 0:
            break


# ---- multipart uploads


def is_upload_expired(store: IKeyValueStore, upload_id: int, after_ms: int, time_ms: int) -> bool:
    """Whether a multipart upload is at least ``after_ms`` old.  One from before feature level 6 counts from its last
    use.
    """
    record = schema.MULTIPARTS.get(store, upload_id)
    return record is not None and after_ms <= time_ms - (record.began_ms or record.active_ms)
