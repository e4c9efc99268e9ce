"""Object lock.  This module only translates: the metadata servers enforce the locks, for every kind of client."""

from contextlib import suppress
from datetime import UTC, datetime, timedelta
from xml.etree.ElementTree import Element

from attrs import evolve

from dfs.gateway.http import Response
from dfs.gateway.s3.call import Call
from dfs.gateway.s3.documents import answer, exact_timestamp
from dfs.gateway.s3.errors import S3Error
from dfs.gateway.s3.versions import id_header
from dfs.protocol.errors import PreconditionFailed
from dfs.protocol.messages import FileInfo
from dfs.protocol.messages.folders import Locking
from dfs.protocol.messages.history import Retention
from dfs.protocol.values import LAST_DATE_MS, Lock, LockMode

MODE = "x-amz-object-lock-mode"
UNTIL = "x-amz-object-lock-retain-until-date"
HOLD = "x-amz-object-lock-legal-hold"
MODES = {"GOVERNANCE": LockMode.GOVERNANCE, "COMPLIANCE": LockMode.COMPLIANCE}
DAY_MS = 86_400_000
YEAR_MS = DAY_MS * 1461 // 4  # 365.25 days, so that a default of 365 days is not read back as one year
PERIODS = {"Days": (DAY_MS, 36_500), "Years": (YEAR_MS, 100)}  # the unit, and how many of them S3 allows
EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


def _flag(call: Call, header: str) -> bool:
    if (value := call.headers.get(header, "").lower()) not in ("", "true", "false"):
        raise S3Error("InvalidArgument", f"the header {header} must be true or false")
    return value == "true"


def is_bypassed(call: Call) -> bool:
    """Whether the client asks to override governance mode."""
    return _flag(call, "x-amz-bypass-governance-retention")


def is_wanted_for_bucket(call: Call) -> bool:
    return _flag(call, "x-amz-bucket-object-lock-enabled")


def _retention(call: Call, mode: str | None, date: str | None, code: str) -> Retention:
    """Parse a retention.  If both mode and date are missing, there is none.  Raises S3Error with this code."""
    if not mode and not date:
        return Retention(LockMode.NONE, 0)
    until_ms = None
    with suppress(ValueError, TypeError):  # the second for a date without a zone
        until_ms = -((EPOCH - datetime.fromisoformat(date or "")) // timedelta(milliseconds=1))
    if mode not in MODES or until_ms is None:
        raise S3Error(code, "a retention needs the mode GOVERNANCE or COMPLIANCE, and a date like 2030-01-01T00:00:00Z")
    if not call.services.runtime.wall_time() * 1000 < until_ms <= LAST_DATE_MS:
        raise S3Error("InvalidArgument", "the date of a retention must lie in the future, and before the year 10000")
    return Retention(MODES[mode], until_ms)


def from_headers(call: Call) -> Lock | None:
    """The lock that a write asks for.  Raises S3Error."""
    retention = _retention(call, call.headers.get(MODE), call.headers.get(UNTIL), "InvalidArgument")
    if (hold := call.headers.get(HOLD, "").upper()) not in ("", "ON", "OFF"):
        raise S3Error("InvalidArgument", f"the header {HOLD} must be ON or OFF")
    return Lock(retention.mode, retention.until_ms, hold == "ON") if retention.mode or hold == "ON" else None


def to_headers(lock: Lock) -> dict[str, str]:
    retention = {MODE: lock.mode.name, UNTIL: exact_timestamp(lock.until_ms)} if lock.mode else {}
    return retention | ({HOLD: "ON"} if lock.legal_hold else {})


# ---- of a bucket


async def get_configuration(call: Call) -> Response:
    if (locking := (await call.own_bucket()).settings.locking) is None:
        raise S3Error("ObjectLockConfigurationNotFoundError", "object lock is not enabled for this bucket")
    years, rest = divmod(locking.default_ms, YEAR_MS)
    period = {"Days": -(-locking.default_ms // DAY_MS)} if rest else {"Years": years}
    rule = {"DefaultRetention": {"Mode": locking.mode.name, **period}} if locking.mode else None
    return answer("ObjectLockConfiguration", {"ObjectLockEnabled": "Enabled", "Rule": rule})


async def put_configuration(call: Call) -> Response:
    former = (await call.own_bucket()).settings.locking or Locking()
    document = await call.document()
    if document.findtext("ObjectLockEnabled") != "Enabled":
        raise S3Error("MalformedXML", "ObjectLockEnabled must be Enabled; object lock cannot be turned off")
    rule = document.find("Rule")
    mode, default_ms = (LockMode.NONE, 0) if rule is None else _default(rule)
    try:
        await call.fs.versions.set_locking(call.folder, evolve(former, mode=mode, default_ms=default_ms))
    except PreconditionFailed:
        raise S3Error("InvalidBucketState", "enable versioning for the bucket first") from None
    call.buckets.forget(call.bucket)
    return Response()


def _default(rule: Element) -> tuple[LockMode, int]:
    given = {each.tag: (each.text or "").strip() for each in rule.iterfind("DefaultRetention/*")}
    mode = given.pop("Mode", "")
    if mode not in MODES or len(given) != 1 or not given.keys() <= PERIODS.keys() or len(rule) != 1:
        raise S3Error("MalformedXML", "a DefaultRetention has the Mode GOVERNANCE or COMPLIANCE, and Days or Years")
    ((unit, text),) = given.items()
    unit_ms, limit = PERIODS[unit]
    if not (text.isascii() and text.isdigit() and len(text) < 10 and 1 <= int(text) <= limit):
        raise S3Error("InvalidRetentionPeriod", f"{unit} must be a whole number from 1 to {limit}")
    return MODES[mode], int(text) * unit_ms


# ---- of a version


async def _check_bucket(call: Call) -> None:
    if (await call.own_bucket()).settings.locking is None:
        raise S3Error("InvalidRequest", "Bucket is missing Object Lock Configuration")  # clients look for these words


async def _locked_file(call: Call) -> tuple[FileInfo, Lock]:
    await _check_bucket(call)
    info = await call.viewed_file()
    return info, info.lock or Lock()


async def get_retention(call: Call) -> Response:
    info, lock = await _locked_file(call)
    if not lock.mode:
        raise S3Error("NoSuchObjectLockConfiguration", "this version has no retention")
    retention = {"Mode": lock.mode.name, "RetainUntilDate": exact_timestamp(lock.until_ms)}
    return answer("Retention", retention, id_header(info.version_id, call.version_id))


async def put_retention(call: Call) -> Response:
    """Set a version's retention.  An empty Retention removes it."""
    await _check_bucket(call)
    document = await call.document()
    if not document.tag or {each.tag for each in document} - {"Mode", "RetainUntilDate"}:
        raise S3Error("MalformedXML", "send a Retention with Mode and RetainUntilDate, and nothing else")
    retention = _retention(call, document.findtext("Mode"), document.findtext("RetainUntilDate"), "MalformedXML")
    info = await call.fs.versions.set_lock(call.name, call.version_id, retention=retention, bypass=is_bypassed(call))
    return Response(headers=id_header(info.version_id, call.version_id))


async def get_legal_hold(call: Call) -> Response:
    info, lock = await _locked_file(call)
    status = {"Status": "ON" if lock.legal_hold else "OFF"}
    return answer("LegalHold", status, id_header(info.version_id, call.version_id))


async def put_legal_hold(call: Call) -> Response:
    await _check_bucket(call)
    if (status := (await call.document()).findtext("Status")) not in ("ON", "OFF"):
        raise S3Error("MalformedXML", "the Status of a legal hold is ON or OFF")
    info = await call.fs.versions.set_lock(call.name, call.version_id, legal_hold=status == "ON")
    return Response(headers=id_header(info.version_id, call.version_id))
