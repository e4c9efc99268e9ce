"""Authorization: decides whether a principal has the rights that a request needs.

The policy evaluation of dfs.protocol.rights works on names.  This adds what only the tables know: the names behind file
ids, the tags of files, and the policies of buckets.
"""

from attrs import frozen

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.access import public
from dfs.metaserver.services import Services
from dfs.metaserver.tables import extents, folders, history, queries, schema
from dfs.metaserver.tables.reach import Reach, tagged
from dfs.metaserver.tables.records import NEVER, FileRecord, FileState
from dfs.protocol.errors import FileNotFound, HistoryGone, PermissionDenied
from dfs.protocol.messages import Action, EraseVersion, Facts, GetFile, PublicPolicy
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.messages.permits import LISTINGS, ON_OBJECTS, PAST
from dfs.protocol.messages.rights import (
    FEED,
    GET,
    LIST,
    PUT,
    Chunks,
    Former,
    Listing,
    Named,
    Need,
    Subject,
    Tagged,
    name_of,
    on_name,
)
from dfs.protocol.rights.evaluation import Principal
from dfs.protocol.rights.side_effects import SIDE_ACTIONS, actions_of_marker, side_effects, source_of
from dfs.protocol.values import FileId, Properties, When

CREATE_BUCKET = Action.CREATE_BUCKET.value
HISTORY = Action.HISTORY.value
_OF_MIRRORS = (Action.HISTORY.value, Action.STAT_PAST.value)

type NamedNeed = tuple[int, Named]


@frozen
class Outcome:
    """The result of checking a request's needs against a principal's rights.

    :ivar principal: with what the buckets deny and give, and with what a listing shows.
    :ivar unknown: the ids that have no name which could be checked.
    :ivar lacking: the first need that is not met.
    """

    principal: Principal
    needs: list[NamedNeed]
    unknown: set[int]
    lacking: NamedNeed | None


async def decide(
    services: Services,
    principal: Principal,
    asked: list[Need],
    facts: Facts | None,
    is_direct: bool,
    is_public: bool,
    is_bound: bool = True,
) -> Outcome:
    """Check what a request needs against the principal's rights, reading the tables only if that is necessary.

    :param is_direct: the client talks to the cluster itself, and so can name any file id.
    :param is_public: what buckets give to everyone counts.
    :param is_bound: what buckets deny to every key counts.
    """
    if is_direct:  # a gateway lets a listener hear only new changes, but the feed has the names of a week
        asked = asked + [(LIST, subject) for actions, subject in asked if actions == FEED]

    read = services.database.read
    unknown = nameless = set[int]()
    denials = services.machine.bucket_denials
    if is_bound and denials.binding:
        names = [name_of(subject) for _, subject in asked if not isinstance(subject, int | Chunks)]
        if len(names) < len(asked):
            needs, nameless = await read(resolve, principal, asked, False)
            names += [name_of(subject) for _, subject in needs]
        principal = principal.denied_by(denials.of(names), facts, services.wall_ms())
    if principal.is_unlimited:
        return Outcome(principal, [], set(), None)

    if _needs_tables(principal, asked):
        needs, unknown = await read(resolve, principal, asked, is_direct)
    else:
        needs = [_named(actions, subject) for actions, subject in asked]
    unmet = [need for need in needs if not principal.allows(*need)]

    # A bucket's policy may give what the user's own rights do not: a need, or more of a listing.
    beyond = unmet + [need for need in needs if _is_cut(principal, need)] if is_public else None
    if beyond:
        buckets = await read(public.in_force, {top_folder(name_of(subject)) for _, subject in beyond})
        principal = principal.in_buckets(buckets, facts, services.wall_ms())
        if principal.uses_tags:
            needs, unknown = await read(resolve, principal, asked, is_direct)
        unmet = [need for need in needs if not principal.allows(*need)]

    for actions, subject in needs:
        if isinstance(subject, Listing):
            principal = principal.in_listing(principal.listing(actions, subject))
    return Outcome(principal, needs, unknown | nameless, unmet[0] if unmet else None)


async def denied_side_effect(services: Services, principal: Principal, request: object) -> NamedNeed | None:
    """The first side effect of a request that a policy explicitly denies, or None.  An example is new properties that
    delete a file's tags.
    """
    if not principal.denials & SIDE_ACTIONS:
        return None
    effects = [(actions & principal.denials, subject) for actions, subject in side_effects(request)]
    effects = [(actions, subject) for actions, subject in effects if actions]
    if not effects:
        return None
    return await services.database.read(_first_denied, principal, effects, source_of(request))


def check_versions(store: IKeyValueStore, principal: Principal, request: object, asked: list[Need]) -> None:
    """Refuse a change that would show an S3 version which the principal does not reach: a copy of it, or the erasure of
    the version above it.  Raises FileNotFound, PermissionDenied.
    """
    reach = Reach(store, principal)
    for actions, subject in asked:
        if actions == GET and isinstance(subject, Former) and subject.when.version_id is not None:
            history.find_version(history.getter(reach.view()), subject.name, subject.when.version_id)

    if isinstance(request, EraseVersion) and principal.allows(GET, request.name):
        newest, below, *_ = *(each for each, _ in history.versions_of(store, request.name, NEVER, 2)), None, None
        file = below and below.info and schema.FILES.get(store, below.info.file_id)
        if newest and newest.version_id == request.version_id and file and not reach.has_file(file):
            message = f"permission denied: that would bring back a version which {principal.name} may not read"
            raise PermissionDenied(message, "ask an admin")


def _first_denied(
    store: IKeyValueStore, principal: Principal, effects: list[Need], source: str | Former | int | None
) -> NamedNeed | None:
    effects = [effect for effect in effects if not _deletes_nothing(store, effect)]
    needs, _ = resolve(store, principal, effects, is_direct=False)
    for actions, subject in needs:
        assert isinstance(subject, str | Tagged)
        if source is not None:
            actions &= actions_of_marker(properties_of(store, source) or Properties())
        if principal.forbids(actions, subject):
            return actions, subject
    return None


def _deletes_nothing(store: IKeyValueStore, effect: Need) -> bool:
    """Whether a side effect is void: it deletes the tags of a file that has none, or the policy of a bucket that has
    none.
    """
    actions, subject = effect
    if actions == Action.DELETE_TAGS and isinstance(subject, str | Former):
        return not tagged("", properties_of(store, subject)).tags
    if actions == Action.DELETE_PUBLIC and isinstance(subject, str):
        return folders.get_folder(store, subject).settings.public.policy == PublicPolicy()
    return False


def _is_cut(principal: Principal, need: NamedNeed) -> bool:
    """Whether the need is a listing of which the principal may see only a part."""
    actions, subject = need
    return isinstance(subject, Listing) and not principal.listing(actions & LISTINGS, subject).has(subject.prefix)


def _needs_tables(principal: Principal, asked: list[Need]) -> bool:
    """Whether these needs cannot be decided from their names alone, so that the tables must be read."""
    if principal.uses_tags or (principal.denials & CREATE_BUCKET and any(actions == PUT for actions, _ in asked)):
        return True
    if principal.denials & Action.LISTEN.value and any(actions == FEED for actions, _ in asked):
        return True
    return any(
        isinstance(subject, int | Chunks) or (actions & PAST and not principal.allows(*_named(actions, subject)))
        for actions, subject in asked
    )


def _named(actions: int, subject: Subject) -> NamedNeed:
    assert not isinstance(subject, int | Chunks)
    named = subject.name if isinstance(subject, Former) else subject
    return on_name(actions, name_of(named)) if isinstance(named, str | Tagged) else actions, named


def resolve(
    store: IKeyValueStore, principal: Principal, asked: list[Need], is_direct: bool
) -> tuple[list[NamedNeed], set[int]]:
    """Translate a request's needs from file ids to names, and add the tags that policy conditions ask for.  Returns
    those needs, and the ids that have no name.
    """
    found: list[NamedNeed] = []
    unknown: set[int] = set()
    for need in asked:
        actions, subject = need
        chunks = subject if isinstance(subject, Chunks) else None
        if chunks is not None:
            actions, subject = _owner(store, chunks)

        if isinstance(subject, int):
            file = _by_id(store, principal, subject, actions, is_direct)
            if file is None:
                unknown |= {subject, subject if chunks is None else chunks.file_id}
                continue
            subject = file
        elif principal.uses_tags and isinstance(subject, str | Former) and actions & ON_OBJECTS:
            subject = _with_tags(store, name_of(subject), subject.when if isinstance(subject, Former) else None)

        actions, named = _named(actions, subject)
        if actions == FEED and principal.denials & Action.LISTEN.value and _runs_mirror(store, principal, named):
            actions = LIST  # a mirror follows the feed, and is no listener
        is_met_already = actions in _OF_MIRRORS and _has_past(store, principal, named)
        if not is_met_already:
            found.append((actions, named))

        if actions == PUT and principal.denials & CREATE_BUCKET:
            folder = top_folder(name_of(named))
            if folder and principal.denies(CREATE_BUCKET, folder) and not folders.get_folder(store, folder).exists:
                found.append((CREATE_BUCKET, folder))  # the first file would create the bucket
    return found, unknown


def _by_id(store: IKeyValueStore, principal: Principal, file_id: int, actions: int, is_direct: bool) -> Named | None:
    """The name and tags by which access to a file id is decided, or None if it has none for this principal.

    A file of the past is unknown to whoever does not reach it, unless a gateway goes on with a download.
    """
    if (record := schema.FILES.get(store, file_id) or queries.upload(store, file_id)) is None:
        return None
    if isinstance(record, FileRecord) and record.state is FileState.CONTENT and actions & GET:
        return _by_content(store, record.name, file_id, actions)
    if not isinstance(record, FileRecord) or record.state is FileState.CONTENT:
        return _with_tags(store, record.name, None) if principal.uses_tags else Tagged(record.name, ())

    file = tagged(record.name, record.properties)
    reads_past = actions & PAST or (actions == GET and is_direct)
    if record.state is FileState.LIVE or not reads_past or not principal.allows(actions, file):
        return file
    return file if Reach(store, principal).has_file(record) else None


def _by_content(store: IKeyValueStore, name: str, content: int, actions: int) -> Named | None:
    """The name and tags by which access to content, such as a part of an object, is decided: those of the file that
    shows it.  Its own tags mean nothing.

    Content keeps the name under which it was stored, wherever the files that show it have moved.  So that name gives no
    right to read it, except to the version that a reader opened before an append, which the file still shows
    whole.  Other content can only be looked up, with tags that are not known.
    """
    file = schema.FILES.get(store, queries.named(store, name) or 0)
    if file is not None and file.extents and file.size:
        first = next(extents.pieces(extents.reader(store), file.extents))
        is_whole = min(first.length, file.size) == queries.readable_file(store, content).size
        if first.content == content and (is_whole or actions != GET):
            return tagged(name, file.properties)
    return None if actions == GET else name


def _has_past(store: IKeyValueStore, principal: Principal, subject: Named) -> bool:
    """Whether the principal may read the history of a name.  The user who runs a mirror of its folder may, because the
    rounds read past moments.
    """
    return principal.allows(HISTORY, subject) or _runs_mirror(store, principal, subject)


def _runs_mirror(store: IKeyValueStore, principal: Principal, subject: Named) -> bool:
    return Reach(store, principal).runs_mirror(name_of(subject))


def _with_tags(store: IKeyValueStore, name: str, when: When | None) -> Tagged:
    return tagged(name, properties_of(store, name if when is None else Former(name, when)))


def properties_of(store: IKeyValueStore, file: str | Former | int) -> Properties | None:
    """The properties of a file given by name, past moment or id.  None if there is no such file."""
    if isinstance(file, int):
        record = schema.FILES.get(store, file)
        return record.properties if record else None
    when = file.when if isinstance(file, Former) else None
    try:
        return history.get_file(store, GetFile(name_of(file), None, True, when)).properties
    except FileNotFound, HistoryGone:
        return None


def _owner(store: IKeyValueStore, chunks: Chunks) -> Need:
    """The action and the file id by which access to these chunks is decided.  Raises FileNotFound, BadRequest."""
    if chunks.shown_by is None:
        return GET if queries.upload(store, chunks.file_id) is None else PUT, chunks.file_id
    page = queries.list_extents(store, FileId(chunks.shown_by.file_id), chunks.shown_by.offset, 1)
    if [extent.content.file_id for extent in page.extents] != [chunks.file_id]:
        raise FileNotFound(f"file {chunks.shown_by.file_id} does not show file {chunks.file_id} there")
    return GET, chunks.shown_by.file_id
