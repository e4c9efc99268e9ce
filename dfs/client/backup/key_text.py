"""The text of the file that holds a backup key.  Whoever finds it years later learns what it is, and how to use it."""

from __future__ import annotations

from datetime import UTC, datetime

from dfs.client.backup.stored_targets import Target
from dfs.health.words import shell_word

KEY_FILE = "backup.key"

TEXT = """\
# This is the backup key of a dfs cluster. It opens all backups of that cluster.
# Without it, an encrypted backup cannot be restored. Keep it secret, and away from the server.
# It was made on {day}{purpose}.
#
# To restore everything, start a new cluster with `dfs serve`, and type:
#   {restore}
# Without dfs, this opens one encrypted file:
#   age -d -i {quoted} FILE
{key}
"""


def key_text(key: str, wall_time: float, target: Target | None, file_name: str = KEY_FILE) -> str:
    """The key's line below comments, in the form that `age` reads.  It has no secret of the target."""
    words = ["dfs", "mirror", "restore", target.address if target else "TARGET", "--all", "--backup-key", file_name]
    if target:
        flags = {"--access-key": target.access_key, "--endpoint-url": target.endpoint_url, "--region": target.region}
        words += [word for flag, value in flags.items() if value for word in (flag, value)]
    return TEXT.format(
        day=f"{datetime.fromtimestamp(wall_time, UTC):%Y-%m-%d}",
        purpose=_one_line(f" for the backup in {target.address}") if target else "",
        restore=_one_line(" ".join(map(shell_word, words))),
        quoted=_one_line(shell_word(file_name)),
        key=key,
    )


def _one_line(text: str) -> str:
    return "".join(each if each.isprintable() else "?" for each in text)
