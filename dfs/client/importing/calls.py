"""Implements ``fs.import_from``.  Client documents it."""

from collections.abc import Iterable
from typing import Any

from attrs import evolve

from dfs.client.base import BaseClient
from dfs.client.context import Context
from dfs.client.errors import (
    Incomplete,
)
from dfs.client.importing.options import ImportObserver, ImportOptions
from dfs.client.importing.run import run_import
from dfs.client.results import (
    ImportResult,
)
from dfs.client.sync.calls import Recorder, as_dfs_errors
from dfs.client.sync.calls import transfer_options as transfer_options
from dfs.health.words import count


class ImportRecorder(Recorder, ImportObserver):
    def __init__(self, *functions: Any) -> None:
        super().__init__(*functions)
        self.updates = 0
        self.omissions: list[str] = []

    def left_out(self, message: str) -> None:
        self.omissions.append(message)

    def updated(self, name: str) -> None:
        self.updates += 1


async def import_from(
    client: BaseClient, context: Context, url: str, buckets: Iterable[str], recorder: ImportRecorder, **more: Any
) -> ImportResult:
    with as_dfs_errors():
        options = ImportOptions(url, (buckets,) if isinstance(buckets, str) else tuple(buckets), **more)
        compared = await run_import(client, options, context.runtime, recorder)
    done = recorder.result()
    if compared.differing and not options.dry_run:
        hint = "; ".join(done.warnings) or "if the source is in use, stop its writers and import again"
        raise Incomplete(f"the source and dfs differ in {count(compared.differing, 'name')}", hint)
    return evolve(
        compared,
        copied=done.files,
        bytes=done.bytes,
        updated=recorder.updates,
        deleted=done.deleted,
        left_out=tuple(recorder.omissions),
    )
