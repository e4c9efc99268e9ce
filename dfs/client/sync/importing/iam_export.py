"""Reads the zip of MinIO's export-iam.  Pure; nothing is unpacked to a disk."""

from __future__ import annotations

import io
import zipfile
import zlib

from attrs import field, frozen

from dfs.client.iam.fields import Fields
from dfs.client.iam.policies import nearest_policy
from dfs.protocol.errors import BadRequest
from dfs.protocol.messages import KeySettings, KeyTerms, NamedPolicy

MAX_ARCHIVE = 8 << 20
MAX_MEMBER = 8 << 20  # bytes of one unpacked file
MAX_ENTRIES = 10_000  # of one file
MAX_ATTACHMENTS = 1_000_000  # of the groups' policies to their members
FILES = ("policies", "users", "groups", "svcaccts", "user_mappings", "group_mappings")
_ENABLED = ("enabled", "on")


@frozen
class SourceUser:
    """A user of the source.  ``policies`` include those of the user's enabled groups.  MinIO refuses every member
    of a disabled group, so those are ``disabled``.
    """

    name: str
    secret: str = field(repr=False)
    disabled: bool
    policies: tuple[str, ...]


@frozen
class ServiceAccount:
    access_key: str
    secret: str = field(repr=False)
    parent: str
    settings: KeySettings


@frozen
class IamExport:
    """
    The policies, users and service accounts that MinIO exports.  ``gaps`` has the name of a policy, or "" for that of a
    key, with a sentence on what it has lost.
    """

    policies: tuple[NamedPolicy, ...]
    users: tuple[SourceUser, ...]
    service_accounts: tuple[ServiceAccount, ...]
    gaps: tuple[tuple[str, str], ...]


def read_export(archive: bytes) -> IamExport:
    """
    Parse MinIO's IAM export.  Blocks.  Raises BadRequest for any damage, since the part that is missing could be a
    denial.
    """
    files = _unpack(archive)
    policies, gaps = [], []
    for name in files["policies"].names():
        policy, lost = nearest_policy(name, files["policies"].policy(name) or b"")
        policies.append(policy)
        gaps += [(name, f"policy {name!r}, {sentence}") for sentence in lost]
    accounts = []
    for name in files["svcaccts"].names():
        account, lost = _service_account(name, files["svcaccts"].inner(name))
        accounts.append(account)
        gaps += [("", f"the policy of the key {name!r}, {sentence}") for sentence in lost]
    return IamExport(tuple(policies), _users(files), tuple(accounts), tuple(gaps))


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


def _users(files: dict[str, Fields]) -> tuple[SourceUser, ...]:
    def mapped(file: str, name: str) -> set[str]:
        return {each.strip() for each in files[file].inner(name).text("policy").split(",")} - {""}

    attached, count = {name: mapped("user_mappings", name) for name in files["users"].names()}, 0
    refused = {name for name in attached if files["users"].inner(name).text("status") not in _ENABLED}
    for name in files["groups"].names():
        group, policies = files["groups"].inner(name), mapped("group_mappings", name)
        members = attached.keys() & set(group.texts("members"))
        if group.text("status") not in _ENABLED:
            refused |= members
            continue
        if (count := count + len(members) * len(policies)) > MAX_ATTACHMENTS:
            raise BadRequest(f"the groups may give their members at most {MAX_ATTACHMENTS} policies in all")
        for member in members:
            attached[member] |= policies
    return tuple(
        SourceUser(name, files["users"].inner(name).text("secretKey"), name in refused, tuple(sorted(policies)))
        for name, policies in attached.items()
    )


def _service_account(name: str, fields: Fields) -> tuple[ServiceAccount, tuple[str, ...]]:
    policy: NamedPolicy | None = None
    lost: tuple[str, ...] = ()
    if text := fields.policy("sessionPolicy"):
        policy, lost = nearest_policy("", text)
    elif text is None and fields.inner("claims").text("sa-policy") == "embedded-policy":
        policy, lost = NamedPolicy(""), ("which the export lacks; the key may do nothing",)
    terms = KeyTerms("", fields.text("status") not in _ENABLED, fields.text("name"), fields.text("description"))
    settings = KeySettings(terms, fields.time_ms("expiration"), policy)
    return ServiceAccount(name, fields.text("secretKey"), fields.text("parent"), settings), lost
