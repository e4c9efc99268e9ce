"""The text of the file that holds a backup key.  Whoever finds it years later learns what it is, and how to use it."""

from datetime import UTC, datetime

from dfs.client.backup.stored_targets import S3, Target
from dfs.health import Health
from dfs.health.words import listed, shell_word

KEY_FILE = "backup.key"
AMAZON = "s3.amazonaws.com"

TEXT = """\
# This is the backup key of the dfs cluster {cluster}.
# It opens all backups of that cluster, except those for which you have chosen another key.
# Without it, an encrypted backup cannot be restored. Keep it secret, and away from the server.
# It was made on {day}{purpose}.
#
# To restore everything, start a new cluster with `dfs serve`, and type:
#   {restore}
# Without dfs, the program restic reads an encrypted backup. Its password is the line below.
#   restic --repo {repository} --no-lock dump latest /BUCKET/FILE > FILE
{key}
"""


def cluster_title(health: Health) -> str:
    """The words that tell one cluster from another: its id and its machines."""
    layout = health.layout
    machines = [layout.machine_name(host) for host in layout.machines]
    return health.cluster_id + (f" on {listed(machines)}" if machines else "")


def restore_command(target: Target | None, file_name: str = KEY_FILE) -> str:
    """The command that restores everything from a target into a new cluster.  It has no secret."""
    words = ["dfs", "mirror", "restore", target.address if target else "TARGET", "--all", "--backup-key", file_name]
    if target:
        flags = {"--access-key": target.access_key, "--endpoint-url": target.endpoint_url, "--region": target.region}
        words += [word for flag, value in flags.items() if value for word in (flag, value)]
    if target and target.address.startswith("/"):  # the folder belongs to the user of the service
        words.insert(0, "sudo")
    return _one_line(" ".join(map(shell_word, words)))


def restic_address(target: Target | None) -> str:
    """A target as `restic` names it."""
    if target is None:
        return "TARGET"
    if not target.address.startswith(S3):
        return target.address
    return f"s3:{target.endpoint_url.rstrip('/') or AMAZON}/{target.address.removeprefix(S3)}"


def key_text(key: str, cluster: str, wall_time: float, target: Target | None, file_name: str = KEY_FILE) -> str:
    """The key's line below comments.  It has no secret of the target.

    :param cluster: as :func:`cluster_title` gives it.
    """
    return TEXT.format(
        cluster=_one_line(cluster),
        day=f"{datetime.fromtimestamp(wall_time, UTC):%Y-%m-%d}",
        purpose=_one_line(f" for the backup in {target.address}") if target else "",
        restore=restore_command(target, file_name),
        repository=_one_line(shell_word(restic_address(target))),
        key=key,
    )


def _one_line(text: str) -> str:
    return "".join(each if each.isprintable() else "?" for each in text)
