"""Parses the ZIP of users, groups and policies that MinIO's export-iam gives.  Pure; nothing is unpacked to a disk."""

import io
import zipfile
import zlib

from attrs import field, frozen

from dfs.client.iam.fields import Fields
from dfs.client.iam.policies import nearest_policy
from dfs.protocol.errors import BadRequest
from dfs.protocol.messages import Group, KeySettings, KeyTerms, NamedPolicy

MAX_ARCHIVE = 8 << 20
MAX_MEMBER = 8 << 20  # bytes of one unpacked file
MAX_ENTRIES = 10_000  # of one file
MAX_MEMBERSHIPS = 1_000_000
FILES = ("policies", "users", "groups", "svcaccts", "user_mappings", "group_mappings")
_ENABLED = ("enabled", "on")


@frozen
class SourceUser:
    """A user of the source.  ``is_shut_out`` says that one of the user's ``groups`` is disabled."""

    name: str
    secret: str = field(repr=False)
    disabled: bool
    policies: tuple[str, ...]
    groups: tuple[str, ...]
    is_shut_out: bool


@frozen
class ServiceAccount:
    access_key: str
    secret: str = field(repr=False)
    parent: str
    settings: KeySettings


@frozen
class IamExport:
    """The policies, users, groups and service accounts that MinIO exports.  ``gaps`` lists what dfs cannot express: the
    name of a policy, or "" for that of a key, with a message on what it has lost.
    """

    policies: tuple[NamedPolicy, ...]
    users: tuple[SourceUser, ...]
    groups: tuple[Group, ...]
    service_accounts: tuple[ServiceAccount, ...]
    gaps: tuple[tuple[str, str], ...]


def read_export(archive: bytes) -> IamExport:
    """
    Parse MinIO's IAM export.  Blocks.  Raises BadRequest for any damage, since the part that is missing could be a
    denial.
    """
    files = _unpack(archive)
    policies = []
    gaps = []
    for name in files["policies"].names():
        policy, lost = nearest_policy(name, files["policies"].policy(name) or b"")
        policies.append(policy)
        gaps += [(name, f"policy {name!r}, {message}") for message in lost]
    accounts = []
    for name in files["svcaccts"].names():
        account, lost = _service_account(name, files["svcaccts"].inner(name))
        accounts.append(account)
        gaps += [("", f"the policy of the key {name!r}, {message}") for message in lost]
    groups = _groups(files)
    return IamExport(tuple(policies), _users(files, groups), groups, tuple(accounts), tuple(gaps))


def _unpack(archive: bytes) -> dict[str, Fields]:
    if len(archive) > MAX_ARCHIVE:
        raise BadRequest(f"the export of users may have at most {MAX_ARCHIVE} bytes")
    try:
        with zipfile.ZipFile(io.BytesIO(archive)) as opened:
            return {name: _member(opened, f"iam-assets/{name}.json") for name in FILES}
    except (zipfile.BadZipFile, zlib.error, KeyError, ValueError, EOFError, RuntimeError, OverflowError) as error:
        raise BadRequest(f"the export of users is not a whole archive of MinIO: {str(error)[:200]}") from None


def _member(archive: zipfile.ZipFile, name: str) -> Fields:
    if archive.getinfo(name).compress_type not in (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED):  # others have no bound
        raise BadRequest(f"{name} is compressed in a way that MinIO does not use")
    with archive.open(name) as file:
        text = file.read(MAX_MEMBER + 1)
    if len(text) > MAX_MEMBER or len((fields := Fields.parse(text, name)).names()) > MAX_ENTRIES:
        raise BadRequest(f"{name} may have at most {MAX_MEMBER} bytes and {MAX_ENTRIES} entries")
    return fields


def _mapped(mappings: Fields, name: str) -> tuple[str, ...]:
    return tuple(sorted({each.strip() for each in mappings.inner(name).text("policy").split(",")} - {""}))


def _groups(files: dict[str, Fields]) -> tuple[Group, ...]:
    found = []
    for name in files["groups"].names():
        group = files["groups"].inner(name)
        policies = _mapped(files["group_mappings"], name)
        found.append(Group(name, tuple({*group.texts("members")}), policies, group.text("status") not in _ENABLED))
    if sum(len(group.members) for group in found) > MAX_MEMBERSHIPS:
        raise BadRequest(f"the groups may have at most {MAX_MEMBERSHIPS} members in all")
    return tuple(found)


def _users(files: dict[str, Fields], groups: tuple[Group, ...]) -> tuple[SourceUser, ...]:
    of_users: dict[str, list[Group]] = {name: [] for name in files["users"].names()}
    for group in groups:
        for member in of_users.keys() & group.members:
            of_users[member].append(group)
    found = []
    for name, own in of_users.items():
        fields = files["users"].inner(name)
        policies = _mapped(files["user_mappings"], name)
        terms = fields.text("status") not in _ENABLED, policies, tuple(group.name for group in own)
        found.append(SourceUser(name, fields.text("secretKey"), *terms, any(group.disabled for group in own)))
    return tuple(found)


def _service_account(name: str, fields: Fields) -> tuple[ServiceAccount, tuple[str, ...]]:
    policy: NamedPolicy | None = None
    lost: tuple[str, ...] = ()
    if text := fields.policy("sessionPolicy"):
        policy, lost = nearest_policy("", text)
    elif text is None and fields.inner("claims").text("sa-policy") == "embedded-policy":
        policy = NamedPolicy("")
        lost = ("which the export lacks; the key may do nothing",)
    terms = KeyTerms("", fields.text("status") not in _ENABLED, fields.text("name"), fields.text("description"))
    settings = KeySettings(terms, fields.time_ms("expiration"), policy)
    return ServiceAccount(name, fields.text("secretKey"), fields.text("parent"), settings), lost
