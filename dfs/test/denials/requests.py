"""The requests that have the effect of each action.

A request is a function of a user's FrontEnds ``u`` and a Scene ``s``.  Those of S3 follow from the table of operations.
"""

import json
from datetime import UTC, datetime, timedelta

from attrs import evolve

from dfs.client import EventRule, Properties, Source
from dfs.client.s3_formats.cors import OPEN_CORS, with_cors
from dfs.client.s3_formats.s3_metadata import DEFAULT_ENCRYPTION, OWNERSHIP, WEBSITE_INDEX, with_tags
from dfs.gateway.s3.operations import OPERATIONS, Check
from dfs.gateway.test.attempts import LIFECYCLE, TAGS, policy, statement
from dfs.protocol.messages import ExpiryRule, Right
from dfs.protocol.messages.history import Retention
from dfs.protocol.messages.public import PublicPolicy
from dfs.protocol.values import Lock, LockMode
from dfs.test.denials.scene import DAY_MS, SETTINGS, TAGGED

OTHER_TAGS = with_tags(Properties(), [("k", "other")])
CORS = with_cors(Properties(), OPEN_CORS)
OTHER_CORS = [evolve(rule, origins=("https://other.example",)) for rule in OPEN_CORS]
WEBSITE = Properties().changed({WEBSITE_INDEX: "other.html"})
HOLD = Lock(legal_hold=True)
RULE = EventRule("app", ("s3:ObjectCreated:*",))
UNTIL = datetime.now(UTC) + timedelta(days=3)

VIEWS = {
    "GetObjectTagging", "GetObjectRetention", "GetObjectLegalHold", "GetObjectAttributes", "GetObjectVersionAttributes",
    "ListMultipartUploadParts", "GetLifecycleConfiguration", "GetBucketVersioning", "GetBucketObjectLockConfiguration",
    "GetBucketPolicy", "GetBucketPolicyStatus", "GetBucketTagging", "GetBucketCors", "GetEncryptionConfiguration",
    "GetBucketNotification", "GetReplicationConfiguration", "GetBucketLocation",
}  # fmt: skip
"""These show a part of a record that the other front ends get whole, as doc/security.md says.  Only S3 tells them
apart."""


def _of_upload(s, **more):
    return s.target, {"UploadId": f"{s.upload.upload_id:016x}", **more}


def _policy_of(folder):
    return policy(statement("GetObject", f"{folder}*", Principal="*"))


_S3_CORS = {"CORSRules": [{"AllowedMethods": ["GET"], "AllowedOrigins": ["https://other.example"]}]}
_ENCRYPTION = {"Rules": [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]}
_OWNERSHIP = {"Rules": [{"ObjectOwnership": "ObjectWriter"}]}
_S3_ARGUMENTS = {
    "CreateBucket": lambda s: (s.new, {}),
    "DeleteBucket": lambda s: (s.empty, {}),
    "DeleteObjects": lambda s: (s.plain, {"Delete": {"Objects": [{"Key": s.file.removeprefix(s.plain)}]}}),
    "PutBucketLifecycleConfiguration": lambda s: (s.plain, {"LifecycleConfiguration": LIFECYCLE}),
    "PutBucketCors": lambda s: (s.plain, {"CORSConfiguration": _S3_CORS}),
    "PutBucketTagging": lambda s: (s.plain, {"Tagging": TAGS}),
    "PutBucketAcl": lambda s: (s.plain, {"ACL": "public-read"}),
    "PutBucketVersioning": lambda s: (s.plain, {"VersioningConfiguration": {"Status": "Enabled"}}),
    "PutBucketNotificationConfiguration": lambda s: (s.plain, {"NotificationConfiguration": {}}),
    "PutBucketWebsite": lambda s: (s.plain, {"WebsiteConfiguration": {"IndexDocument": {"Suffix": "other.html"}}}),
    "PutBucketPolicy": lambda s: (s.plain, {"Policy": _policy_of(s.plain)}),
    "DeleteBucketPolicy": lambda s: (s.public, {}),
    "PutPublicAccessBlock": lambda s: (s.plain, {"PublicAccessBlockConfiguration": {"BlockPublicAcls": True}}),
    "DeletePublicAccessBlock": lambda s: (s.public, {}),
    "PutBucketOwnershipControls": lambda s: (s.plain, {"OwnershipControls": _OWNERSHIP}),
    "PutBucketEncryption": lambda s: (s.plain, {"ServerSideEncryptionConfiguration": _ENCRYPTION}),
    "PutObjectLockConfiguration": lambda s: (s.locked, {"ObjectLockConfiguration": {"ObjectLockEnabled": "Enabled"}}),
    "PostObject": lambda s: (s.target, {}),
    "CopyObject": lambda s: (s.target, {"CopySource": s.file}),
    "GetObjectAttributes": lambda s: (s.file, {"ObjectAttributes": ["ETag"]}),
    "PutObjectTagging": lambda s: (s.file, {"Tagging": TAGS}),
    "PutObjectAcl": lambda s: (s.file, {"ACL": "private"}),
    "GetObjectRetention": lambda s: (s.versioned, {}),
    "PutObjectRetention": lambda s: (s.versioned, {"Retention": {"Mode": "GOVERNANCE", "RetainUntilDate": UNTIL}}),
    "GetObjectLegalHold": lambda s: (s.versioned, {}),
    "PutObjectLegalHold": lambda s: (s.versioned, {"LegalHold": {"Status": "ON"}}),
    "UploadPart": lambda s: _of_upload(s, PartNumber=2),
    "UploadPartCopy": lambda s: _of_upload(s, PartNumber=2, CopySource=s.file),
    "CompleteMultipartUpload": lambda s: _of_upload(
        s, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": f"{s.part.version:032x}"}]}
    ),
    "AbortMultipartUpload": _of_upload,
    "ListParts": _of_upload,
}
"""The name that an operation is sent for, and its further arguments.  Others get only ``file`` or ``plain``."""


def _through_s3(route, operation, of_version=False):
    def request(u, s):
        if operation in _S3_ARGUMENTS:
            name, arguments = _S3_ARGUMENTS[operation](s)
        else:
            name, arguments = s.file if "/key" in route else s.plain, {}
        if of_version:
            return u.s3(operation, s.versioned, **arguments, VersionId=str(s.versions[1]))
        return u.s3(operation, name, **arguments)

    request.title = operation + " of a version" * of_version
    return request


def of_s3(actions):
    """A request for each row of the table of operations that names one of these actions."""
    for route, row in OPERATIONS.items():
        if row.check is not Check.ANY_RIGHT and row.action & actions:
            yield _through_s3(route, row.name)
        if row.version_action is not None and row.version_action & actions:
            yield _through_s3(route, row.name, of_version=True)


def _files(name, file_id):
    return [{"name": name, "version": str(file_id)}]


def _undo_in_console(u, s):
    moments = {"moment": f"{s.gone.before.stamp}", "seen": f"{s.gone.after.stamp}~"}
    return u.console("POST undo", folder=s.plain, names=["gone"], delete=False, **moments)


def _erase_in_batch(u, s):
    return u.s3("DeleteObjects", s.locked, Delete={"Objects": [{"Key": "file", "VersionId": str(s.versions[1])}]})


async def _pieces():
    yield b"x"


def _by_marker(properties):
    """A bucket has the properties of its marker until others are set.  These requests store such a marker."""
    return [
        lambda u, s: u.fs.folders.make(s.new, properties),
        lambda u, s: u.fs.upload(b"", s.empty, replace=True, properties=properties),
        lambda u, s: u.fs.upload(_pieces(), s.empty, replace=True, properties=lambda: properties),
        lambda u, s: u.fs.set_properties(s.empty, properties),
        lambda u, s: u.fs.multipart.begin(s.empty, properties),
        lambda u, s: u.fs.restore(s.gone.file_id, s.empty, replace=True),
        lambda u, s: u.fs.copy(s.settings, s.empty, replace=True),
        lambda u, s: u.fs.rename(s.settings, s.empty, replace=True),
        lambda u, s: u.fs.folders.rename(s.settings, s.new),
    ]


_MOVES = [
    lambda u, s: u.fs.rename(s.file, s.target),
    lambda u, s: u.fs.folders.rename(s.folder, f"{s.plain}out/"),
    lambda u, s: u.console("POST rename", source=s.file, parent=s.plain, name="target"),
    lambda u, s: u.console("POST move", files=_files(s.file, s.info.file_id), to=f"{s.plain}out/"),
    lambda u, s: u.mount.rename(s.file, s.target),
    lambda u, s: u.mount.rename(s.folder, f"{s.plain}out/"),
]
_COPIES = [
    lambda u, s: u.fs.copy(s.file, s.target),
    lambda u, s: u.fs.compose([s.file, s.file], s.target),
    lambda u, s: u.fs.multipart.copy_part(s.upload, 2, Source(s.file)),
]
_RESTORES = [
    lambda u, s: u.fs.restore(s.gone.file_id),
    lambda u, s: u.fs.restore(s.gone.file_id, s.target),
    lambda u, s: u.console("POST restore", files=_files(s.gone.name, s.gone.file_id)),
    lambda u, s: u.console(
        "POST restore-as", source=s.gone.name, version=str(s.gone.file_id), parent=s.plain, name="back", confirmed=True
    ),
    _undo_in_console,
]
_RENAMES_OF_BUCKETS = [
    lambda u, s: u.fs.folders.rename(s.empty, s.new),
    lambda u, s: u.fs.rename(s.empty, s.new),
    lambda u, s: u.console("POST rename", source=s.empty, parent="", name=s.new, confirmed=True),
    lambda u, s: u.mount.rename(s.empty, s.new),
]
_ERASURES = [
    _erase_in_batch,
    lambda u, s: u.fs.versions.erase(s.versioned, s.versions[1]),
]
_FEED = [
    lambda u, s: u.fs.history.changes(s.public),
    lambda u, s: u.fs.notify.keep_feed(s.empty),
]

SAME_EFFECT = {
    "GetObject": [
        _through_s3("", "CopyObject"),
        _through_s3("", "UploadPartCopy"),
        lambda u, s: u.fs.read(s.file),
        lambda u, s: u.fs.stat(s.file),
        lambda u, s: u.fs.stat(file_id=s.info.file_id),
        lambda u, s: u.read_by_id(s.info),
        lambda u, s: u.fs.at_version(s.versions[1]).read(s.versioned),
        lambda u, s: u.fs.at(s.gone.before).read(s.gone.name),
        lambda u, s: u.fs.restore(s.gone.file_id, s.target),
        lambda u, s: u.console("GET file", name=s.file),
        lambda u, s: u.console("GET details", name=s.file),
        lambda u, s: u.console("GET zip", folder=s.plain, names=json.dumps([s.folder.removeprefix(s.plain)])),
        lambda u, s: u.console("POST share", name=s.file, seconds=60),
        lambda u, s: u.mount.read(s.file),
        lambda u, s: u.fs.users.set_public(s.folder, Right.READ),
        *_COPIES,
        *_MOVES,
    ],
    "PutObject": [
        lambda u, s: u.fs.upload(b"x", s.target),
        lambda u, s: u.fs.upload(_pieces(), s.target),
        lambda u, s: u.fs.upload(b"x", s.file, append=True),
        lambda u, s: u.fs.set_properties(s.file, evolve(TAGGED, mode=0o600)),
        lambda u, s: u.fs.folders.make(f"{s.plain}new/"),
        lambda u, s: u.fs.multipart.begin(s.target),
        lambda u, s: u.fs.multipart.upload_part(s.upload, 2, b"x"),
        lambda u, s: u.fs.multipart.complete(s.upload, [s.part]),
        lambda u, s: u.console("PUT file", name=s.target),
        lambda u, s: u.console("POST folder", parent=s.plain, name="new"),
        lambda u, s: u.mount.make(s.target),
        lambda u, s: u.mount.truncate(s.file),
        lambda u, s: u.mount.chmod(s.file),
        lambda u, s: u.fs.users.set_public(s.folder, Right.WRITE),
        *_COPIES,
        *_MOVES,
        *_RESTORES,
    ],
    "DeleteObject": [
        lambda u, s: u.fs.delete(s.file),
        lambda u, s: u.fs.delete(file_id=s.info.file_id),
        lambda u, s: u.fs.versions.delete(s.versioned),
        lambda u, s: u.console("POST delete", files=_files(s.file, s.info.file_id)),
        lambda u, s: u.mount.remove(s.file),
        lambda u, s: u.fs.users.set_public(s.folder, Right.DELETE),
        *_MOVES,
        *_ERASURES,
    ],
    "DeleteObjectVersion": _ERASURES,
    "BypassGovernanceRetention": [
        lambda u, s: u.s3("DeleteObject", s.versioned, VersionId=str(s.versions[0]), BypassGovernanceRetention=True),
        lambda u, s: u.s3("PutObjectRetention", s.versioned, Retention={}, BypassGovernanceRetention=True),
        lambda u, s: u.fs.versions.erase(s.versioned, s.versions[0], bypass=True),
        lambda u, s: u.fs.versions.set_lock(s.versioned, retention=Retention(LockMode.NONE, 0), bypass=True),
    ],
    "ListBucket": [
        lambda u, s: u.s3("ListObjectVersions", s.plain),
        lambda u, s: u.s3("ListenBucketNotification", s.plain),
        lambda u, s: u.fs.list(s.plain),
        lambda u, s: u.fs.list(""),
        lambda u, s: u.fs.at(s.gone.before).list(s.plain),
        lambda u, s: u.fs.trash(s.plain),
        lambda u, s: u.fs.history.former(s.gone.name),
        lambda u, s: u.fs.folders.usage(s.plain),
        lambda u, s: u.console("GET files", folder=s.plain, deep="", after=""),
        lambda u, s: u.console("GET find", folder=s.plain, text="a"),
        lambda u, s: u.mount.list(s.plain),
        lambda u, s: u.fs.users.set_public(s.plain, Right.LIST),
        *_FEED,
    ],
    "ListenBucketNotification": _FEED,
    "ListBucketVersions": [
        lambda u, s: u.fs.versions.list(s.locked),
        lambda u, s: u.fs.history.versions(s.versioned),
        lambda u, s: u.console("GET versions", name=s.versioned),
    ],
    "ListBucketMultipartUploads": [lambda u, s: u.fs.multipart.list(s.plain)],
    "AbortMultipartUpload": [lambda u, s: u.fs.multipart.abort(s.upload)],
    "PutObjectTagging": [
        lambda u, s: u.fs.set_properties(s.file, OTHER_TAGS),
        lambda u, s: u.fs.set_properties(s.file, OTHER_TAGS, former=TAGGED),
        lambda u, s: u.fs.versions.set_tags(s.versioned, s.versions[1], OTHER_TAGS, TAGGED),
    ],
    "DeleteObjectTagging": [
        lambda u, s: u.fs.set_properties(s.file, Properties(), former=TAGGED),
        lambda u, s: u.fs.versions.set_tags(s.versioned, s.versions[1], Properties(), TAGGED),
    ],
    "PutObjectRetention": [
        lambda u, s: u.s3("PutObject", s.versioned, ObjectLockMode="GOVERNANCE", ObjectLockRetainUntilDate=UNTIL),
        lambda u, s: u.fs.versions.set_lock(s.versioned, retention=s.retention),
        lambda u, s: u.fs.upload(b"x", s.versioned, replace=True, lock=Lock(LockMode.GOVERNANCE, s.retention.until_ms)),
    ],
    "PutObjectLegalHold": [
        lambda u, s: u.s3("PutObject", s.versioned, ObjectLockLegalHoldStatus="ON"),
        lambda u, s: u.fs.versions.set_lock(s.versioned, legal_hold=True),
        lambda u, s: u.fs.versions.set_lock(s.versioned, legal_hold=False),
        lambda u, s: u.fs.upload(b"x", s.versioned, replace=True, lock=HOLD),
        lambda u, s: u.fs.copy(s.file, s.versioned, replace=True, lock=HOLD),
        lambda u, s: u.fs.multipart.begin(s.versioned, lock=HOLD),
    ],
    "CreateBucket": [
        lambda u, s: u.fs.folders.make(s.new),
        lambda u, s: u.fs.upload(b"x", f"{s.new}file"),
        lambda u, s: u.fs.copy(s.file, f"{s.new}file"),
        lambda u, s: u.fs.rename(s.file, f"{s.new}file"),
        lambda u, s: u.fs.restore(s.gone.file_id, f"{s.new}file"),
        lambda u, s: u.fs.folders.rename(s.folder, f"{s.new}in/"),
        lambda u, s: u.console("POST folder", parent="", name=s.new),
        lambda u, s: u.console("PUT file", name=f"{s.new}file"),
        lambda u, s: u.mount.make(s.new),
        *_RENAMES_OF_BUCKETS,
    ],
    "DeleteBucket": [
        lambda u, s: u.fs.folders.remove(s.empty),
        lambda u, s: u.fs.delete(s.empty),
        lambda u, s: u.fs.delete(file_id=s.marker_id),
        lambda u, s: u.console("POST delete", files=_files(s.empty, s.marker_id)),
        lambda u, s: u.mount.remove(s.empty),
        *_RENAMES_OF_BUCKETS,
    ],
    "PutLifecycleConfiguration": [
        lambda u, s: u.fs.folders.set_expiry(s.plain, [ExpiryRule(s.plain, 9 * DAY_MS)]),
        lambda u, s: u.console("POST expiry", folder=s.plain, prefix=s.plain, after="9d", versions_after=""),
    ],
    "PutBucketVersioning": [
        lambda u, s: u.s3("CreateBucket", s.new, ObjectLockEnabledForBucket=True),
        lambda u, s: u.fs.versions.enable(s.plain),
        lambda u, s: u.console("POST versioning", folder=s.plain, on=True),
        lambda u, s: u.console("POST locking", folder=s.plain, mode="none"),
    ],
    "PutBucketObjectLockConfiguration": [
        lambda u, s: u.s3("CreateBucket", s.new, ObjectLockEnabledForBucket=True),
        lambda u, s: u.fs.versions.set_locking(s.locked),
        lambda u, s: u.console("POST locking", folder=s.plain, mode="none"),
    ],
    "PutBucketPolicy": [
        lambda u, s: u.s3("CreateBucket", s.new, ACL="public-read"),
        lambda u, s: u.fs.users.set_public(s.plain, Right.READ),
        lambda u, s: u.fs.users.set_public_block(s.public, 0),
        lambda u, s: u.fs.folders.set_properties(s.plain, SETTINGS.changed({WEBSITE_INDEX: "other.html"}), SETTINGS),
        lambda u, s: u.fs.folders.set_properties(s.plain, SETTINGS.changed({OWNERSHIP: "ObjectWriter"}), SETTINGS),
        lambda u, s: u.console("POST public", prefix=s.plain, rights="read"),
        *_by_marker(WEBSITE),
    ],
    "DeleteBucketPolicy": [
        lambda u, s: u.fs.users.set_public(s.public, 0),
        lambda u, s: u.fs.users.set_public_policy(s.public, PublicPolicy()),
        lambda u, s: u.console("POST public", prefix=s.public, rights=""),
    ],
    "PutBucketTagging": [
        lambda u, s: u.fs.folders.set_tags(s.plain, {"k": "other"}),
        lambda u, s: u.fs.folders.set_tags(s.plain, {}),
        *_by_marker(TAGGED),
    ],
    "PutBucketCors": [
        lambda u, s: u.fs.folders.set_cors(s.plain, OTHER_CORS),
        lambda u, s: u.console("POST cors", folder=s.plain, origins="https://other.example"),
        *_by_marker(CORS),
    ],
    "DeleteBucketCors": [
        lambda u, s: u.fs.folders.set_cors(s.plain, ()),
        lambda u, s: u.console("POST cors", folder=s.plain, origins=""),
    ],
    "PutEncryptionConfiguration": [
        lambda u, s: u.fs.folders.set_properties(s.plain, SETTINGS.changed({DEFAULT_ENCRYPTION: "AES256"}), SETTINGS),
        lambda u, s: u.fs.folders.make(s.new, Properties().changed({DEFAULT_ENCRYPTION: "AES256"})),
    ],
    "PutBucketNotification": [
        lambda u, s: u.fs.notify.set_rules(s.plain, [RULE]),
        lambda u, s: u.console("POST event-rule", folder=s.plain, target="app", events="put", prefix="", suffix=""),
    ],
    "GetHistory": [
        lambda u, s: u.fs.at(s.gone.before).read(s.gone.name),
        lambda u, s: u.fs.at_deletion().read(s.gone.name),
        lambda u, s: u.console("GET file", name=s.gone.name, moment=s.gone.before.stamp),
        *_RESTORES,
    ],
}
"""By the name of an action: the requests with its effect, beside the operations of S3 whose rows name it."""
