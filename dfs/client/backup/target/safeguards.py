"""Keeps a backup from being readable or without history, unless the owner has accepted that.

A stored target is judged when it is stored (stored_targets.py), and any other one by the mirror's first run.  A mirror
that has begun is never stopped for this: the leader raises an alarm instead (metaserver/background/feed_readers.py).
"""

from dfs.client.backup.options import MirrorOptions
from dfs.client.backup.stored_targets import cannot_encrypt, lacks_history
from dfs.client.backup.target import past
from dfs.client.backup.target.bucket_history import history_of
from dfs.client.backup.target.locations import FolderLocation, Location
from dfs.client.base import BaseClient
from dfs.client.errors import BadRequest
from dfs.health.words import shell_word
from dfs.protocol.messages import MirrorTarget
from dfs.protocol.reported_target import is_outside_dfs
from dfs.runtime.errors import UsageError


async def check_encryption(client: BaseClient, options: MirrorOptions, stored: MirrorTarget | None) -> None:
    """Record what the options accept.  Refuse a first run that would write readable files, and any run that would write
    another format than the mirror has.  Raises UsageError.

    :param stored: the target in use, unless its address was typed.
    """
    name = options.name
    found = await client.mirrors.find(name)
    is_stored = stored is not None
    if found.details.is_repository and not is_stored:
        hint = f"leave the target out. To store another one, run `dfs mirror change {shell_word(name)} --to TARGET`"
        raise UsageError(f"the backup {name} is written only to its stored target", hint)
    if stored is not None and stored.is_repository != found.details.is_repository:
        raise UsageError(f"the mirror {name} was added anew, in another format", "run this command again")

    if not (options.encrypt and options.history):
        try:
            await client.mirrors.accept(options.name, plain=not options.encrypt, no_history=not options.history)
        except BadRequest as error:
            raise UsageError(error.message, error.hint) from None

    is_accepted = found.details.accepts_plain or not options.encrypt
    has_begun = is_outside_dfs(found.mirror.report.target)
    if is_outside_dfs(options.target) and not (found.details.is_encrypted or is_stored or is_accepted or has_begun):
        refusal = cannot_encrypt("a mirror without a stored target", options.target)
        raise UsageError(refusal.message, refusal.hint)


async def check_history(client: BaseClient, options: MirrorOptions, location: Location) -> None:
    """Before a mirror's first round, give its target a history or refuse it.  Raises UsageError, DFSError."""
    found = await client.mirrors.find(options.name)
    is_accepted = found.details.accepts_no_history or not options.history
    if found.mirror.position or found.mirror.round or location.setup.stored or is_accepted:
        return

    if isinstance(location, FolderLocation):
        if not await past.will_be_kept(location):
            hint = "have an admin there type `dfs snapshot schedule --after-rounds`, or add --no-history"
            raise UsageError(lacks_history(location.title).message, hint)
    elif (has_versions := await location.bucket.has_versions()) is False:
        history = await history_of(location.bucket, has_versions, may_change=True)
        if not history.is_kept:
            refusal = lacks_history(location.title, history.words)
            raise UsageError(refusal.message, refusal.hint)
