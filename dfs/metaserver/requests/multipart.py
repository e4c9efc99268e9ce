"""Handles the requests about multipart uploads, and about the recipes that describe composed files.  The bytes of both
come by an ordinary upload.
"""

from collections import Counter
from collections.abc import Callable

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.apply import commands
from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import filled
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.requests import full_disks, lost_chunks
from dfs.metaserver.services import Services
from dfs.metaserver.tables import merges, multipart, schema
from dfs.metaserver.tables.records import FileState
from dfs.metaserver.tables.visible import within
from dfs.protocol import messages as m
from dfs.protocol.interfaces import PeerInfo
from dfs.protocol.levels import LEVEL_11
from dfs.protocol.messages.recipes import RECIPE_ROWS
from dfs.protocol.messages.rights import GET
from dfs.protocol.rights.beginnings import beginning_of
from dfs.protocol.rights.evaluation import Principal
from dfs.protocol.values import CHUNK_SIZE, FileId, NodeState


class MultipartRequests:
    """
    Handles the requests about multipart uploads and recipes.

    :param leading: the present leadership; raises NotLeader or Unavailable.
    """

    def __init__(self, services: Services, leading: Callable[[], Leader]) -> None:
        self._services = services
        self._database = services.database
        self._leading = leading

    async def begin(self, request: m.BeginMultipart) -> m.MultipartUpload:
        return await self._propose(commands.BeginMultipart, request, m.MultipartUpload)

    async def copy_part(self, request: m.CopyPart) -> m.Part:
        return await self._propose(commands.CopyPart, request, m.Part)

    async def complete(self, request: m.CompleteMultipart) -> m.Completion:
        await lost_chunks.check_parts(self._leading(), request)
        return await self._propose(commands.CompleteMultipart, request, m.Completion)

    async def abort(self, request: m.AbortMultipart) -> m.Done:
        self._leading()
        return await self._database.propose(request, m.Done)

    async def list_parts(self, request: m.ListParts) -> m.PartPage:
        self._leading()
        return await self._database.read(multipart.list_parts, request)

    async def list_uploads(self, request: m.ListMultiparts, user: Principal) -> m.MultipartPage:
        self._leading()
        return await self._database.read(within, user, multipart.list_uploads, request)

    async def locate_part(self, request: m.LocatePart) -> m.PartRange:
        self._leading()
        return await self._database.read(multipart.locate_part, request)

    async def get_recipe(
        self, peer: PeerInfo, request: m.GetRecipe, user: Principal
    ) -> m.Recipe | m.TreeRecipe | m.Done:
        self._leading()
        recipe = await self._database.read(_next_recipe, user, request)
        return m.Done() if isinstance(recipe, m.TreeRecipe) and peer.level < LEVEL_11 else recipe

    async def plan_edit(self, request: m.PlanEdit) -> m.EditPlan:
        """Plan an edit.  Raises UnknownRequest while a member cannot apply one, and PreconditionFailed."""
        await self._leading().feature_level.require(LEVEL_11)
        if not request.version:
            return m.EditPlan((), False)
        leader = self._leading()
        return await self._database.read(merges.edit_plan, request, _writable(leader), leader.states())

    async def get_patched(self, request: m.GetPatched) -> m.FileInfo:
        self._leading()
        return await self._database.read(multipart.patched, request)

    async def plan_merge(self, request: m.PlanMerge, user: Principal) -> m.MergePlan | m.Done:
        """Plan a merge, if the writer may read the file."""
        self._leading()
        if not user.allows(GET, request.name):
            return m.Done()
        if not isinstance(await self._database.read(merges.plan, request.name), m.MergePlan):
            return m.Done()  # as for most appends, without a look at each disk

        leader = self._leading()
        return await self._database.read(merges.possible_plan, request.name, _writable(leader), leader.states())

    async def list_recipes(self, request: m.ListRecipes) -> m.RecipePage:
        self._leading()
        return await self._database.read(_recipes_of_list, request.extents, request.first_row)

    async def recover_recipe(self, request: m.RecoverRecipe) -> m.Recovered:
        self._leading()
        return m.Recovered((await self._database.propose(request, Changed)).count > 0)

    async def recover_list(self, request: m.RecoverList) -> m.Recovered:
        self._leading()
        return m.Recovered((await self._database.propose(request, Changed)).count > 0)

    async def _propose[Answer](self, command: type[commands.Command], request: object, answer: type[Answer]) -> Answer:
        """Propose the request as a command with the present wall time, unless the metadata members are short of
        space."""
        leader = self._leading()
        await full_disks.check_members(leader)
        return await self._database.propose(filled(command, request, wall_ms=self._services.wall_ms()), answer)


def _writable(leader: Leader) -> list[int]:
    """The number of disks on each machine that take uploads now."""
    views = [view for view in leader.views() if view.state is NodeState.ALIVE and view.free_for_uploads >= CHUNK_SIZE]
    entries = (leader.services.roster.entry(view.number) for view in views)
    return list(Counter(entry.record.machine for entry in entries if entry is not None).values())


def _recipes_of_list(store: IKeyValueStore, extents: int, first_row: int) -> m.RecipePage:
    parts = schema.PARTS.page(store, RECIPE_ROWS, extents, start=(extents, first_row))
    next_row = parts[-1][0] + 1 if len(parts) == RECIPE_ROWS else None
    return m.RecipePage(tuple(FileId(part.content) for _, part in parts), next_row)


def _next_recipe(store: IKeyValueStore, user: Principal, request: m.GetRecipe) -> m.Recipe | m.TreeRecipe | m.Done:
    """A recipe tells a version's size and properties.  So a user gets none of a version that was replaced before the
    user had the right to write.
    """
    file = schema.FILES.get(store, request.version) if request.version else None
    began = beginning_of(user.since.beginnings, request.name).put
    if file is not None and file.state is not FileState.LIVE and file.past.until < began:
        return m.Done()
    return multipart.next_recipe(store, request.name, request.version)
