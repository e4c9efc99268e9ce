"""What a running mirror prints: a line for each round that did something, and each problem once."""

from __future__ import annotations

import sys
from typing import Any

from dfs.cli.mirror.rounds import Round
from dfs.cli.output import Bar, count, print_error, print_json, printable, show_time
from dfs.client.errors import DFSError
from dfs.client.health.words import without_figures
from dfs.protocol.messages import Mirror
from dfs.runtime.units import format_size

MAX_TOLD = 10_000


class Journal:
    """:param tells_all: also the rounds in which nothing changed."""

    def __init__(self, bar: Bar, as_json: bool, tells_all: bool) -> None:
        self.bar, self._as_json, self._tells_all = bar, as_json, tells_all
        self._problem = ""
        self._told: set[str] = set()

    def warn(self, code: int, message: str, hint: str = "") -> None:
        self.bar.end()
        print_error(code, message, hint, self._as_json)

    def say(self, text: str, document: dict[str, Any]) -> None:
        self.bar.end()
        if self._as_json:
            print_json(document)
        else:
            print(printable(text))
        sys.stdout.flush()

    def failed(self, name: str, error: DFSError) -> None:
        """One name could not be copied or deleted."""
        if name not in self._told:
            if len(self._told) == MAX_TOLD:
                self._told.clear()
            self._told.add(name)
            self.warn(error.exit_code, f"{name}: {error.message}")

    def problem(self, error: DFSError, hint: str) -> None:
        if (subject := without_figures(error.message)) != self._problem:
            self._problem = subject
            self.warn(error.exit_code, error.message, hint)

    def ended(self, work: Round, mirror: Mirror, seconds: float) -> None:
        """A round has run to its end."""
        sums, time = {key: work.counts[key] for key in ("files", "bytes", "deleted")}, show_time(mirror.round_ms)
        if work.held:
            error = DFSError(f"most of {mirror.folder} is gone, so the deletes are held back")
            self.problem(error, f"if you mean them, run `dfs mirror confirm {mirror.name}`")
        elif work.obstacle is None:
            self._problem = ""
        if self._tells_all or work.is_full or any(sums.values()):
            parts = [f"copied {count(sums['files'], 'file')} ({format_size(sums['bytes'])})"]
            parts += [f"{sums['deleted']} deleted"] * bool(sums["deleted"])
            parts += [f"{len(work.owed)} refused"] * bool(work.owed) + ["not finished"] * (not work.is_finished)
            document = {
                "time": time, **sums, "refused": len(work.owed), "held_deletes": work.held,
                "compared_all": work.is_full, "finished": work.is_finished, "seconds": seconds,
            }  # fmt: skip
            self.say(f"{mirror.folder} as of {time}: {', '.join(parts)}", document)
