"""The sentences with which the owner is told what a tested target is good for.  Pure."""

import enum
from collections.abc import Iterable

from dfs.client.results import TargetTest
from dfs.health.words import shell_word
from dfs.protocol import messages as m
from dfs.protocol.errors import BadRequest

DEFAULT_KEEP = 30 * 86400.0  # seconds for which a folder or a repository keeps replaced and deleted files


class Format(enum.Enum):
    """How a backup lies at its target.  The value says who can read it."""

    PLAIN = "The backup is not encrypted, so whoever holds the target can read every file."
    REPOSITORY = "The backup is encrypted, and so are the names of the files."
    ENCRYPTED_MIRROR = "This backup has the format of dfs 0.8.0. The files are encrypted, but their names stay visible."


def format_of(target: m.MirrorTarget) -> Format:
    if target.is_repository:
        return Format.REPOSITORY
    return Format.ENCRYPTED_MIRROR if target.is_encrypted else Format.PLAIN


OLDER_KEY = (
    "This key was made for a backup without encryption. A restore with it would accept such a backup in the place of "
    "this one. A new key does not have that weakness."
)
KEEPS_PAST = {
    True: "The target works, and keeps history.",
    False: "The target works, but keeps no history: a file that is overwritten here is lost there too.",
    None: "The target works. Its keys may not ask whether it keeps history, so check that the bucket has versioning.",
}
MAY_GET_HISTORY = "If the bucket is new and the keys allow it, dfs turns on its versioning when the backup begins."
CAN_BE_ERASED = "The bucket has no versioning, so an intruder who gets its access key could erase the backup."


def keeps(target: m.MirrorTarget) -> str:
    """For how long a folder or a repository keeps its history."""
    days = (target.keep_ms / 1000 or DEFAULT_KEEP) / 86_400
    place = "folder" if target.is_folder else "backup"
    time = f"The {place} keeps replaced and deleted files for {days:g} day{'s' * (days != 1)}."
    unless = "" if target.keep_ms else f" If you have set another time for this {place} before, that time stays."
    return f"{time} Only the days on which the backup runs count.{unless}"


def described(target: m.MirrorTarget, kind: Format, machine: str, verdict: m.TargetVerdict) -> TargetTest:
    warning = verdict.warning if target.is_folder else ""
    keeps_past = verdict.keeps_past
    if target.is_folder:
        messages = [warning or "The target works.", keeps(target)]
    elif kind is Format.REPOSITORY:  # its snapshots are the history, and versions only guard them
        messages = ["The target works.", keeps(target), CAN_BE_ERASED * (keeps_past is False), verdict.warning]
        keeps_past = True
    else:
        messages = [KEEPS_PAST[keeps_past], verdict.warning]
    holder = verdict.owner.partition(" ")[2]
    return TargetTest(keeps_past, machine, holder, tuple(filter(None, (*messages, kind.value))), warning)


def who_copies(name: str, machine: str) -> str:
    if machine:
        return f"`dfs serve` on {machine} does the copying, and `dfs mirror list` shows how far it is."
    word = shell_word(name)
    return f"This cluster has no `dfs serve`, so nothing is copied until you keep `dfs mirror run {word}` running."


def added_disk(name: str, like: str) -> tuple[str, ...]:
    return (
        f"This disk is now the mirror {name}, with the settings and the backup key of {like}. The disks take turns.",
        f"If this disk replaces the other one for good, run `dfs mirror remove {shell_word(like)}`.",
    )


def no_new_copy(name: str, new_name: str, target: m.MirrorTarget, settings: Iterable[str]) -> BadRequest:
    """The refusal to give an encrypted mirror a target that has no copy of it.

    :param settings: the flags that give the new mirror the settings of this one.
    """
    message = f"the backup {name} has the format of dfs 0.8.0, in which no new copy is made"
    service = {"--access-key": target.access_key, "--endpoint-url": target.endpoint_url, "--region": target.region}
    access = [word for flag, value in service.items() if value for word in (flag, value)]
    words = "dfs", "mirror", "add", new_name, "--all", "--to", target.address, *access, *settings
    command = " ".join(map(shell_word, words))
    return BadRequest(message, f"add a backup in the new format, with the same backup key: `{command}`")


def other_format(name: str, address: str) -> BadRequest:
    """The refusal to give a mirror a target that holds a backup in another format."""
    hint = "choose an empty target. To go on with that backup, use `dfs mirror add` with its backup key"
    return BadRequest(f"{address} holds a backup in another format than that of {name}", hint)
