"""The target in a mirror's report: its value, and the writer and reader of its stored form.  Pure.

    ADDRESS[ at HOST][ (with FLAG VALUE ...)]        s3://backup/ at s3.example (with --profile offsite)

The tables hold this text in ``MirrorReport.target``, and every release shows it, so the form is fixed.  Only this
module knows it.  The mirror's user has written it, so the reader takes no other flags than the three below.
"""

import re
import shlex

from attrs import frozen

_TITLE = r"(?P<address>(?:s3://|dfs:|/).*?/)(?: at \S*)?"


@frozen
class ReportedTarget:
    """Where a mirror has last run to, and how a command reaches that.  What is not known is "".

    :ivar title: the address, and the host that has answered there.
    :ivar profile, endpoint_url: of an S3 service.
    :ivar login_file: holds the login for a second cluster.
    """

    title: str = ""
    profile: str = ""
    endpoint_url: str = ""
    login_file: str = ""

    @property
    def address(self) -> str:
        """The target as a command takes it, or "" if the title was cut."""
        found = re.fullmatch(_TITLE, self.title)
        return found["address"] if found else ""

    @property
    def flags(self) -> tuple[str, ...]:
        """The words that `dfs mirror restore` needs beside the address."""
        values = {"--profile": self.profile, "--endpoint-url": self.endpoint_url, "--from": self.login_file}
        return tuple(word for flag, value in values.items() if value for word in (flag, value))

    def encode(self) -> str:
        return f"{self.title} (with {shlex.join(self.flags)})" if self.flags else self.title

    @classmethod
    def decode(cls, text: str) -> ReportedTarget:
        """Read the stored form.  If it was cut to the length of a report, the flags are left out."""
        title, mark, rest = text.partition(" (with --")
        try:
            words = shlex.split(f"--{rest[:-1]}") if mark and rest.endswith(")") else []
        except ValueError:
            words = []
        given = dict(zip(words[::2], words[1::2], strict=False))
        return cls(title, given.get("--profile", ""), given.get("--endpoint-url", ""), given.get("--from", ""))


def is_outside_dfs(address: str) -> bool:
    """Whether an address is that of a bucket or of a disk's folder, and not of a second cluster."""
    return address.startswith(("s3://", "/"))
