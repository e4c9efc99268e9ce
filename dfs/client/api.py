"""The Python API: ``async with connect(meta, reactor) as fs:``.

::

    async with connect("127.0.0.1:7001,127.0.0.1:7002", reactor) as fs:
        await fs.upload("data.csv", "reports/data.csv")
        async for info in fs.list("reports/"):
            print(info.name, info.size)
        file = await fs.open("reports/data.csv")
        head = await file.read(100)

Everything is a coroutine on Twisted's reactor; :mod:`dfs.client.blocking` serves
scripts and notebooks.  Errors are those of :mod:`dfs.client.errors`.
"""

import os
from collections.abc import Callable, Iterable
from typing import Any
from weakref import WeakKeyDictionary

from attrs import evolve

from dfs.client.backup.mirrors import Mirrors
from dfs.client.base import BaseClient, ClientOptions, default_state_folder, find_meta, make_context
from dfs.client.context import UPLOAD_MEMORY
from dfs.client.many_files.many import OnFileDone
from dfs.client.names import check_name
from dfs.client.progress import Observer
from dfs.client.results import ImportResult, Mismatch, SyncResult
from dfs.client.upload.sources import ISource
from dfs.client.watched_names import WatchedNames
from dfs.disk.interfaces import IDisk
from dfs.disk.keys import DiskKeys
from dfs.disk.real import RealDisk
from dfs.protocol.messages import GetFile
from dfs.protocol.security.logins import Login
from dfs.protocol.values import When
from dfs.runtime.byte_semaphore import ByteSemaphore
from dfs.runtime.interfaces import Runtime
from dfs.runtime.real import real_runtime
lazy from dfs.client.claims import Claims
lazy from dfs.client.importing import calls as import_calls
lazy from dfs.client.sync import calls as sync_calls

_upload_memory: WeakKeyDictionary[Any, ByteSemaphore] = WeakKeyDictionary()
"""What the uploads of all clients on one reactor share, but those that are given a runtime."""


class Client(BaseClient):
    """A connection to one cluster.  Use :func:`connect`.  Most calls are in :class:`dfs.client.base.BaseClient`."""

    async def sync(
        self,
        source: str | os.PathLike[str],
        target: str | os.PathLike[str],
        *,
        delete: bool = False,
        dry_run: bool = False,
        checksum: bool = False,
        exclude: Iterable[str] = (),
        replication: int | None = None,
        parallel: int | None = None,
        endpoint_url: str | None = None,
        profile: str | None = None,
        ignore_etags: bool = False,
        told: OnFileDone | None = None,
        found: Callable[[Mismatch], None] | None = None,
        progress: Observer | None = None,
    ) -> SyncResult:
        """Give ``target`` the contents of ``source``, copying only what differs.  The options are the flags of
        `dfs sync`.  One side is ``dfs:FOLDER``; the other is a local folder or ``s3://BUCKET/PREFIX``.

        :param told: is called with the outcome of each file, also if it failed.
        :param found: in a dry run, is called with each difference.
        :raises Incomplete: some names failed.  The others were copied.
        """
        transfer = sync_calls.transfer_options(
            self._context,
            parallel,
            replication=replication,
            min_copies=replication or 0,
            checksum=checksum,
            endpoint_url=endpoint_url,
            profile=profile,
            ignore_etags=ignore_etags,
        )
        recorder = sync_calls.Recorder(told, found, progress)
        return await sync_calls.sync(
            self, self._context, (source, target), delete, dry_run, exclude, transfer, recorder
        )

    async def import_from(
        self,
        url: str,
        *,
        buckets: Iterable[str] = (),
        dry_run: bool = False,
        delete: bool = False,
        force: bool = False,
        move: bool = False,
        reclaimable: int | None = None,
        decrypt: bool = False,
        checksum: bool = False,
        parallel: int | None = None,
        profile: str | None = None,
        ignore_etags: bool = False,
        told: OnFileDone | None = None,
        found: Callable[[Mismatch], None] | None = None,
        progress: Observer | None = None,
    ) -> ImportResult:
        """Bring buckets, versions, settings and users from MinIO or another S3 service.  The options are the flags of
        `dfs import`, and the functions are as for :meth:`sync`.  ``move`` erases at the source without asking.

        :raises Incomplete: something failed, or the comparison at the end found differences.
        """
        transfer = import_calls.transfer_options(
            self._context, parallel, checksum=checksum, profile=profile, ignore_etags=ignore_etags
        )
        recorder = import_calls.ImportRecorder(told, found, progress)
        return await import_calls.import_from(
            self,
            self._context,
            url,
            buckets,
            recorder,
            dry_run=dry_run,
            delete=delete,
            force=force,
            transfer=transfer,
            move=move,
            decrypt=decrypt,
            reclaimable=reclaimable,
        )

    @property
    def mirrors(self) -> Mirrors:
        """Copies of top folders in other places, and their lag."""
        return Mirrors(self._context)


def connect(
    meta: str | Iterable[str] | None = None,
    reactor: Any = None,
    *,
    patience: float | None = None,
    login: Login | str | None = None,
    runtime: Runtime | None = None,
    disk: IDisk | None = None,
    options: ClientOptions | None = None,
    when: When | None = None,
) -> Client:
    """Make a client.  Use it with ``async with``, or with ``with`` if it comes from ``blocking``.

    :param meta: the metadata servers, ``host:port`` separated by commas, or several such strings.  The default is
        found as the command finds it: DFS_META, then the login, then ``./dfs-cluster``, then the last `dfs login`.
    :param reactor: the one that runs the program.
    :param patience: seconds without any progress after which a call gives up; 30 unless ``options`` say otherwise.
    :param login: see :class:`ClientOptions`; whoever made the cluster, or ran `dfs login`, needs none.
    :param when: for ``blocking`` and ``aio``; programs use :meth:`Client.at`.
    :param runtime: instead of ``reactor``'s own (the simulator gives one).
    :raises SettingError: an address is malformed.
    :raises BadRequest: no cluster is named, and none is here.
    """
    if reactor is None and runtime is None:
        raise TypeError("connect() needs a reactor; without one take dfs.client.blocking or dfs.client.aio")
    options = options or ClientOptions()
    if patience is not None:
        options = evolve(options, patience=patience)
    options = evolve(options, login=login or options.login)
    addresses = find_meta(meta, options.login)
    context = make_context(addresses, runtime or real_runtime(reactor), disk or RealDisk(), options)
    if options.upload_memory:
        context = evolve(context, upload_memory=options.upload_memory)
    elif runtime is None:
        context = evolve(context, upload_memory=_upload_memory.setdefault(reactor, ByteSemaphore(UPLOAD_MEMORY)))
    return Client(evolve(context, when=when), context.runtime.threads if runtime is None else None)


def known_meta(client: Client) -> tuple[str, ...]:
    """The metadata addresses that a client knows now, to connect another client with.  Members may have moved."""
    return client._context.caller.known


def move_meta(client: Client, addresses: Iterable[str]) -> None:
    """Make a client look for the metadata servers at these addresses, in place of those that it was connected with."""
    client._context.caller.members_moved(addresses)


def claims_of(client: Client) -> Claims:
    """For a mount: a new set of claims, which uses this client's connections."""
    return Claims(client._context)


def watched_names_of(client: Client, root: str) -> WatchedNames:
    """For a mount: a new position in the changes below a folder, which uses this client's connections."""
    return WatchedNames(client._context, root)


def fenced_by_holder(client: Client, holder: int) -> Client:
    """For a mount: a client whose changes are refused once this holder of locks is removed.  Recipes are left to the
    given client, because they are stored later, and describe only what was acknowledged.
    """
    fenced = client.fenced_by(holder)
    fenced._recipes = client._recipes
    fenced._merges = client._merges
    return fenced


async def delete_in_batch(client: Client, name: str, version: int) -> None:
    """For a mount: delete this version of a name, in one entry of the log with the other deletes under way.  Raises as
    ``client.delete`` does.
    """
    if await client.takes_drafts(name):  # the same feature level has brought both
        await client._requests.delete(GetFile(name, None), version)
    else:
        await client.delete(name, if_version=version)


def use_disk_keys(client: Client, keys: DiskKeys | None) -> None:
    """Give a client the keys with which it reads this machine's encrypted disks directly."""
    if client._context.local_files is not None:
        client._context.local_files.disk_keys = keys


__all__ = ["Client", "ClientOptions", "ISource", "check_name", "connect", "default_state_folder", "find_meta"]
