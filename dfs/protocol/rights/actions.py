"""The names of S3's actions, with the meaning that they have at MinIO."""

import re
from fnmatch import fnmatchcase
from functools import lru_cache

from dfs.protocol.errors import BadRequest
from dfs.protocol.messages import Action
from dfs.protocol.messages.permits import PAST, STORED_ACTIONS

NAMES = {
    Action.GET: "GetObject",
    Action.PUT: "PutObject",
    Action.LIST: "ListBucket",
    Action.DELETE: "DeleteObject",
    Action.BYPASS: "BypassGovernanceRetention",
    Action.ERASE: "DeleteObjectVersion",
    Action.GET_TAGS: "GetObjectTagging",
    Action.PUT_TAGS: "PutObjectTagging",
    Action.DELETE_TAGS: "DeleteObjectTagging",
    Action.GET_RETENTION: "GetObjectRetention",
    Action.PUT_RETENTION: "PutObjectRetention",
    Action.GET_HOLD: "GetObjectLegalHold",
    Action.PUT_HOLD: "PutObjectLegalHold",
    Action.LIST_PARTS: "ListMultipartUploadParts",
    Action.ABORT_UPLOAD: "AbortMultipartUpload",
    Action.LIST_VERSIONS: "ListBucketVersions",
    Action.LIST_UPLOADS: "ListBucketMultipartUploads",
    Action.SEE_BUCKET: "GetBucketLocation",
    Action.CREATE_BUCKET: "CreateBucket",
    Action.DELETE_BUCKET: "DeleteBucket",
    Action.GET_LIFECYCLE: "GetLifecycleConfiguration",
    Action.PUT_LIFECYCLE: "PutLifecycleConfiguration",
    Action.GET_VERSIONING: "GetBucketVersioning",
    Action.PUT_VERSIONING: "PutBucketVersioning",
    Action.GET_LOCKING: "GetBucketObjectLockConfiguration",
    Action.PUT_LOCKING: "PutBucketObjectLockConfiguration",
    Action.GET_PUBLIC: "GetBucketPolicy",
    Action.PUT_PUBLIC: "PutBucketPolicy",
    Action.DELETE_PUBLIC: "DeleteBucketPolicy",
    Action.GET_BUCKET_TAGS: "GetBucketTagging",
    Action.PUT_BUCKET_TAGS: "PutBucketTagging",
    Action.GET_CORS: "GetBucketCors",
    Action.PUT_CORS: "PutBucketCors",
    Action.GET_ENCRYPTION: "GetEncryptionConfiguration",
    Action.PUT_ENCRYPTION: "PutEncryptionConfiguration",
    Action.DELETE_CORS: "DeleteBucketCors",
    Action.GET_PUBLIC_STATUS: "GetBucketPolicyStatus",
    Action.GET_NOTIFICATION: "GetBucketNotification",
    Action.GET_REPLICATION: "GetReplicationConfiguration",
    Action.GET_ATTRIBUTES: "GetObjectAttributes",
    Action.GET_VERSION_ATTRIBUTES: "GetObjectVersionAttributes",
    Action.PUT_NOTIFICATION: "PutBucketNotification",
    Action.LISTEN: "ListenBucketNotification",
}
HISTORY = "dfs:GetHistory"
OF_ACLS = ("s3:getobjectacl", "s3:putobjectacl", "s3:getbucketacl")
"""Only Amazon has these.  To allow them adds nothing, and they cannot be denied."""

_WITHOUT_EFFECT = """
    GetObjectVersionTagging PutObjectVersionTagging DeleteObjectVersionTagging GetObjectAcl PutObjectAcl GetBucketAcl
    ForceDeleteBucket ListenNotification
    PutReplicationConfiguration ReplicateObject ReplicateDelete ReplicateTags
    GetObjectVersionForReplication ResetBucketReplicationState RestoreObject PutObjectFanOut
"""
"""Another action decides about these requests, as at MinIO, or dfs refuses them to everyone."""

_MEANINGS = {
    **dict.fromkeys(_WITHOUT_EFFECT.split(), 0),
    **{name: action.value for action, name in NAMES.items()},
    **dict.fromkeys(("GetObject", "GetObjectVersion"), (Action.GET | Action.STAT).value),
    "PutObjectLegalHold": (Action.PUT_HOLD | Action.SET_HOLD).value,
    "ListAllMyBuckets": Action.SEE_BUCKET.value,
    "HeadBucket": Action.SEE_BUCKET.value,
}
_BY_NAME = {f"s3:{name.lower()}": actions for name, actions in _MEANINGS.items()} | {HISTORY.lower(): PAST}
_ALSO_NEEDED = {PAST: Action.GET.value, Action.ERASE.value: Action.DELETE.value}
_NAMED = STORED_ACTIONS & sum(NAMES)


@lru_cache(256)
def matching(pattern: str) -> int | None:
    """The actions that a name or a pattern such as ``s3:Get*`` stands for; None if it matches no known name."""
    word = pattern.lower()
    if word in _BY_NAME or not re.fullmatch("(?=.*[*?])[a-z3:*?]{1,64}", word):
        return _BY_NAME.get(word)
    found = None
    for name, actions in _BY_NAME.items():
        if fnmatchcase(name, word):
            found = (found or 0) | actions
    return found


def one_action(name: str) -> int:
    """Parse the name of an S3 action into all the action bits that such a request needs.  The ``s3:`` may be left out.
    Raises BadRequest.
    """
    word = name.lower()
    if word == "gethistory":
        word = HISTORY.lower()
    elif ":" not in word:
        word = f"s3:{word}"
    if not (actions := _BY_NAME.get(word)):
        raise BadRequest(f"{name[:100]!r} is not an action that dfs judges", "name one such as s3:GetObject")
    return actions | _ALSO_NEEDED.get(actions, 0)


def action_names(actions: int) -> list[str]:
    """The S3 names of these action bits, or ``s3:*`` for all.  Actions that are parts of others have no name."""
    if actions & _NAMED == _NAMED:
        return ["s3:*"] + [HISTORY] * bool(actions & Action.NAMED_HISTORY)
    names = [f"s3:{name}" for action, name in NAMES.items() if action & actions]
    return names + [HISTORY] * bool(actions & Action.HISTORY)


def action_name(choice: int) -> str:
    """The name to show for a set of alternative actions, which is that of the usual one.  It is "" for none."""
    if choice & Action.SET_HOLD:
        return f"s3:{NAMES[Action.PUT_HOLD]}"
    return HISTORY if choice & PAST else next(iter(action_names(choice)), "")
