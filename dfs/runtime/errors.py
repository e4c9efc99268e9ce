"""The exceptions of timeouts, threads, settings and name look-ups, and those with which a command fails."""

import shlex


class DeadlineExceeded(Exception):
    """An operation did not end within ``seconds``, and was cancelled."""

    def __init__(self, what: str, seconds: float) -> None:
        super().__init__(f"{what} did not end within {seconds:g} s")
        self.what = what
        self.seconds = seconds


class ThreadsStopped(Exception):
    """A call was asked of a serial executor or pool that is stopping or has stopped."""

    def __init__(self, name: str) -> None:
        super().__init__(f"{name} was stopped and accepts no more calls")
        self.name = name


class SettingError(ValueError):
    """A setting's value or name cannot be used.  The message is for the user."""


class NameNotFound(Exception):
    """No address of a host name is known; ``reason`` is the resolver's, as in "Name or service not known"."""

    def __init__(self, host: str, reason: str) -> None:
        super().__init__(f"the name {host} cannot be looked up: {reason}")
        self.host = host
        self.reason = reason


class CommandFailed(Exception):
    """A command has failed, with a message for the user, a hint at what to do, and an exit code."""

    def __init__(self, message: str, hint: str = "", exit_code: int = 1) -> None:
        super().__init__(message)
        self.message = message
        self.hint = hint
        self.exit_code = exit_code


class OtherUsersFolder(CommandFailed):
    """A folder that the command needs belongs to the user ``owner``, and must stay so."""

    def __init__(self, path: str, owner: str) -> None:
        super().__init__(f"{path} belongs to {owner}", f"run the command with `sudo -u {shlex.quote(owner)}`")
        self.owner = owner


class UsageError(Exception):
    """The arguments of a command are invalid.  It exits with code 2."""

    def __init__(self, message: str, hint: str = "see dfs --help") -> None:
        super().__init__(message)
        self.hint = hint
