"""Policy evaluation: decides whether a principal may do an action, and which statement says so.

Rights come in layers: those of the user, the policy of the key, and that of the session.  Each layer must allow an
action, and none may deny it.  Failing that, the statements of a bucket may allow it.  A bucket's denials hold for every
key, admins' too, as at Amazon.  Those of a policy without ``binds_keys`` limit only what the bucket gives, as at MinIO.

A condition whose value is not known fails in an Allow and holds in a Deny.

A listing is decided once, on its bucket, with its prefix and delimiter.  If it is not allowed and not denied either, it
is cut down to the names that allowed listings would show.  A reader of the feed gives no prefix, so that is cut down
even if it is denied.

The guard of a metadata server decides by this.  The front ends ask it too, to foresee that answer.
"""

import enum
from collections.abc import Iterable, Mapping
from copy import copy
from typing import NamedTuple

from attrs import evolve

from dfs.protocol.messages import Access, Action, Facts, Layer, NamedPolicy, Right, Statement, User
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.messages.permits import ALL_ACTIONS, LISTINGS, MANAGING, ON_OBJECTS, PAST
from dfs.protocol.messages.rights import Below, Listing, Named, Tagged, Throughout, name_of
from dfs.protocol.patterns import Pattern, overlap
from dfs.protocol.rights.beginnings import Beginning
from dfs.protocol.rights.conditions import DELIMITER, PREFIX, TAG, Test, Values, values_of
from dfs.protocol.rights.statements import listed_prefixes, of_policy, of_rules, show_statement

MAX_SETTLED = 16  # outcomes of its conditions that a principal remembers
_LIST = Action.LIST.value
_LISTEN = Action.LISTEN.value
_NAMED_HISTORY = Action.NAMED_HISTORY.value
_USUAL = (Action.GET | Action.PUT | Action.DELETE).value  # who has these has the past too
_CUT_DOWN = "no statement allows this listing, so it shows only the names that allowed ones would"
_NO_TAGS: Values = {}
_UNKNOWN_TAGS: Values = {TAG: None}
_ROOT: Values = {PREFIX: "", DELIMITER: ""}


class _Scope(enum.Enum):
    """Whether a name stands for itself, for all names below it, or for some name below it."""

    ITSELF = enum.auto()
    ALL_BELOW = enum.auto()
    SOME_BELOW = enum.auto()


class Visible(NamedTuple):
    """The names that a listing shows: those that start with one of ``shown``, and with none of ``hidden``."""

    shown: tuple[str, ...] = ("",)
    hidden: tuple[str, ...] = ()

    def has(self, name: str) -> bool:
        return name.startswith(self.shown) and not name.startswith(self.hidden)

    def has_some(self, prefix: str) -> bool:
        return any(overlap(each, prefix) and self.has(max(each, prefix)) for each in self.shown)

    def has_all(self, prefix: str) -> bool:
        return self.has(prefix) and not any(each.startswith(prefix) for each in self.hidden)


class Since(NamedTuple):
    """Since when a principal has had its rights.  Only the metadata servers know that.

    :ivar signed_in_ms: for a person of an identity provider, the wall time of the sign-in.  The cluster cannot tell
        since when the provider has vouched for the person.
    :ivar is_estimate: the sign-in may have been later, so the person has no history.
    """

    beginnings: tuple[Beginning, ...] = ()
    signed_in_ms: int = 0
    is_estimate: bool = False


ALWAYS = Since()


class _Rule:
    """A policy statement whose patterns and conditions are parsed for evaluation.

    :param folder: the top folder to which it is confined, if it is a bucket's.
    """

    def __init__(self, statement: Statement, folder: str = "") -> None:
        self.statement = statement
        self.folder = folder
        self.denies = statement.denies
        self.actions = statement.actions
        self.patterns = [*map(Pattern, statement.patterns)]
        self.tests = [*map(Test, statement.conditions)]
        is_plain = not statement.is_negated and all(each.is_prefix for each in self.patterns)
        self.prefixes = tuple(each.beginning for each in self.patterns) if is_plain else None

    def names(self, name: str, scope: _Scope = _Scope.ITSELF) -> bool:
        """Whether the statement's resources include this name, or the names below it that ``scope`` asks for."""
        if self.folder and not name.startswith(self.folder):
            return scope is _Scope.ALL_BELOW and self.folder.startswith(name) and self.names(self.folder, scope)
        if scope is _Scope.ITSELF:
            if self.prefixes is not None:
                return name.startswith(self.prefixes)
            return any(each.matches(name) for each in self.patterns) != self.statement.is_negated

        # An Allow gives all below a prefix only if it covers it, whereas a Deny refuses that if it touches any of it.
        wants_all = (scope is _Scope.ALL_BELOW) != self.denies
        if self.statement.is_negated:
            return not any(each.touches(name) if wants_all else each.covers(name) for each in self.patterns)
        if wants_all:
            return any(each.covers(name) for each in self.patterns)
        return any(each.touches(name) and (self.denies or name.startswith(each.beginning)) for each in self.patterns)

    def applies(self, name: str, scope: _Scope, values: Values) -> bool:
        """Whether the statement's resources include the name, and all its conditions hold."""
        if not self.names(name, scope):
            return False
        in_doubt = self.denies != (scope is _Scope.SOME_BELOW)
        return not self.tests or all(in_doubt if (it := test.holds(values)) is None else it for test in self.tests)

    def holds_for_request(self, values: Values) -> bool:
        tests = (test.holds(values) for test in self.tests if test.is_of_request)
        return all(self.denies if holds is None else holds for holds in tests)

    def settled(self) -> _Rule:
        """A copy of the statement without the conditions that are the same for all names of a request."""
        rule = copy(self)
        rule.tests = [test for test in self.tests if not test.is_of_request]
        return rule

    @property
    def rest(self) -> Statement:
        return evolve(self.statement, conditions=tuple(test.condition for test in self.tests))

    def __str__(self) -> str:
        return f"{self.statement.label}: {show_statement(self.statement)}"


class Rules:
    """One layer of statements (of a user, key, session or bucket), parsed for evaluation.

    :param folder: the top folder to which a layer of denials is confined, even where they have a NotResource.
    """

    def __init__(self, layer: Layer, folder: str = "") -> None:
        self.layer = layer
        self.all = [_Rule(each, folder) for each in layer.statements]
        self.active = self.all
        self.conditional = [rule for rule in self.all if any(test.is_of_request for test in rule.tests)]
        self.uses_tags = any(each.key.startswith(TAG) for rule in layer.statements for each in rule.conditions)

    def settled(self, values: Values) -> Rules:
        """A copy with only the statements whose conditions on the request as a whole hold for these values."""
        rules = copy(self)
        rules.active = [rule.settled() for rule in self.all if rule.holds_for_request(values)]
        return rules

    def evaluate(self, name: str, scope: _Scope, values: Values) -> tuple[int, int]:
        """The actions that this layer allows on a name, and those that it denies."""
        allowed = denied = 0
        for rule in self.active:
            if rule.applies(name, scope, values):
                if rule.denies:
                    denied |= rule.actions
                else:
                    allowed |= rule.actions
        return allowed, denied


class Principal:
    """The sender of a request, with the layers of policy that decide what it may do.

    :ivar user: what ``whoami`` shows.  Its permits allow no more than the layers.
    :ivar unique_name: the value of aws:username.
    """

    def __init__(self, user: User, layers: Iterable[Rules] = (), unique_name: str = "", since: Since = ALWAYS) -> None:
        self.user = user
        self.since = since
        self.name = user.name
        self.admin = user.admin
        self.gateway = user.gateway
        self.unique_name = unique_name or user.name
        self.layers = tuple(layers) or (Rules(Layer(user.name, tuple(of_rules(user)))),)
        self.uses_tags = any(layer.uses_tags for layer in self.layers)
        self.denials = 0
        for rule in (rule for layer in self.layers for rule in layer.all if rule.denies):
            self.denials |= rule.actions
        self._conditional = [rule for layer in self.layers for rule in layer.conditional]
        self._settled: dict[tuple[bool, ...], Principal] = {}
        self._across: dict[int, Visible] = {}
        self._public: Mapping[str, Rules] = {}
        self._visible: Visible | None = None
        self._origin: Principal | None = None

    @classmethod
    def of(cls, access: Access) -> Principal:
        """The principal that ``whoami`` describes.  That of an admin comes without layers."""
        user = access.user
        permits = of_policy(NamedPolicy("", user.allowed, user.denied), f"a policy of {user.name}")
        return cls(user, map(Rules, access.layers or [Layer(user.name, (*of_rules(user), *permits))]))

    def changed(self, user: User, layers: Iterable[Rules]) -> Principal:
        """The same sender with other rights."""
        return Principal(user, layers, self.unique_name, self.since)

    @property
    def has_policies(self) -> bool:
        """Whether the principal's rights come from policies too, and not only from rules by prefix."""
        return len(self.layers) > 1 or not all(each.is_rule for each in self.layers[0].layer.statements)

    def has_rights_of(self, other: Principal) -> bool:
        is_same = (self.user, self.since) == (other.user, other.since)
        return is_same and [it.layer for it in self.layers] == [it.layer for it in other.layers]

    def describe(self) -> tuple[Layer, ...]:
        """The active statements as messages, from which :meth:`of` makes this principal again."""
        return tuple(Layer(each.layer.name, tuple(rule.rest for rule in each.active)) for each in self.layers)

    def in_request(self, facts: Facts | None, wall_ms: int) -> Principal:
        """A copy of this principal for one request.  It has only the statements whose conditions on addresses, times
        and the like hold.
        """
        if not self._conditional:
            return self
        values = values_of(facts, self.unique_name, wall_ms)
        outcome = tuple([rule.holds_for_request(values) for rule in self._conditional])
        if outcome not in self._settled:
            if len(self._settled) >= MAX_SETTLED:
                self._settled.clear()
            settled = self.changed(self.user, [each.settled(values) for each in self.layers])
            settled._origin = self
            self._settled[outcome] = settled
        return self._settled[outcome]

    @property
    def unsettled(self) -> Principal:
        """The principal before :meth:`in_request`."""
        return self._origin or self

    def in_buckets(self, public: Mapping[str, Rules], facts: Facts | None, wall_ms: int) -> Principal:
        """A copy of this principal that also has what the public statements of these top folders give."""
        principal = copy(self)
        values = values_of(facts, self.unique_name, wall_ms)
        principal._public = {name: each.settled(values) if each.conditional else each for name, each in public.items()}
        principal.uses_tags |= any(each.uses_tags for each in public.values())
        return principal

    def denied_by(self, buckets: Iterable[Rules], facts: Facts | None, wall_ms: int) -> Principal:
        """A copy of this principal for one request, for which the denials of these buckets hold too.  It is this
        principal itself if the request meets the conditions of none.  Call :meth:`in_request` first.
        """
        values = values_of(facts, self.unique_name, wall_ms)
        denials = [rule for each in buckets for rule in each.settled(values).active]
        if not denials:
            return self

        first = copy(self.layers[0])
        first.all = [*first.all, *denials]
        first.active = [*first.active, *denials]
        first.uses_tags |= any(test.condition.key.startswith(TAG) for rule in denials for test in rule.tests)
        return self.changed(self.user, (first, *self.layers[1:]))

    @property
    def is_unlimited(self) -> bool:
        """Whether this is an admin to whom no bucket denies anything."""
        return self.admin and not self.denials

    def in_listing(self, visible: Visible) -> Principal:
        principal = copy(self)
        principal._visible = visible
        return principal

    @property
    def visible(self) -> Visible:
        """The names shown by the listing that :meth:`in_listing` set, or else by a listing of all names."""
        return self._visible or self.listing(_LIST, Listing(""))

    def allows(self, actions: int, subject: Named) -> bool:
        """Whether at least one of these actions is allowed on the subject."""
        if self.admin and not self.denials & actions:
            return True

        listings = actions & (LISTINGS | _LISTEN if isinstance(subject, Listing) else LISTINGS)
        if listings:
            prefix = name_of(subject)
            visible = self.listing(listings, subject if isinstance(subject, Listing) else Listing(prefix))
            if isinstance(subject, Listing | Below):
                is_shown = visible.has_some(prefix)
            elif isinstance(subject, Throughout):
                is_shown = visible.has_all(prefix)
            else:
                is_shown = visible.has(prefix)
            if is_shown:
                return True
            actions -= listings

        if isinstance(subject, str):
            return bool(self._held(subject, _Scope.ITSELF, _UNKNOWN_TAGS) & actions)
        if isinstance(subject, Tagged):
            return bool(self._held(subject.name, _Scope.ITSELF, _tag_values(subject)) & actions)

        prefixes = {subject.prefix}
        scope = _Scope.ALL_BELOW
        if isinstance(subject, Below):  # one name is enough, so each longer prefix that a statement has is tried too
            prefixes |= self._prefixes_below(subject.prefix, actions)
            scope = _Scope.SOME_BELOW
        return any(
            self._held(prefix, scope, _UNKNOWN_TAGS) & actions & ON_OBJECTS
            or self._held(prefix, _Scope.ITSELF, _NO_TAGS) & actions & ~ON_OBJECTS
            for prefix in prefixes
        )

    def _prefixes_below(self, prefix: str, actions: int) -> set[str]:
        """The prefixes within this one at which a statement about one of these actions begins."""
        beginnings = (each.beginning for rule in self._rules(actions) for each in rule.patterns)
        return {each for each in beginnings if each.startswith(prefix)}

    def prefixes_with(self, actions: int, prefix: str) -> list[str]:
        """The prefixes within this one below which the principal has one of these actions on some files.  The answer
        has each prefix at which the history or its beginning may change.
        """
        stamped = (each.prefix for each in self.since.beginnings if each.prefix.startswith(prefix))
        prefixes = sorted({prefix, *stamped, *self._prefixes_below(prefix, _USUAL | PAST)})
        return [each for each in prefixes if self._held(each, _Scope.SOME_BELOW, _UNKNOWN_TAGS) & actions]

    def has_whole_history(self, subject: str | Tagged) -> bool:
        """Whether the user's own statements name dfs:GetHistory for a file, so that no beginning limits the right."""
        rules = (rule for rule in self.layers[0].active if not rule.denies and rule.actions & _NAMED_HISTORY)
        return self.admin or any(rule.applies(*_as_evaluated(Action.HISTORY.value, subject)) for rule in rules)

    def has_versions(self, actions: int, subject: str | Tagged) -> bool:
        """Whether each layer allows one of these actions by an IAM document.  That includes S3 versions, as in S3.
        The conditions of a listing are left to the guard.
        """

        def opens(rule: _Rule) -> bool:
            if rule.denies or rule.statement.is_rule or not rule.actions & actions:
                return False
            if actions & LISTINGS:
                return rule.names(name_of(subject))
            return rule.applies(*_as_evaluated(actions, subject))

        return all(any(map(opens, layer.active)) for layer in self.layers)

    def may(self, rights: int, name: str) -> bool:
        """Whether the main action of one of these rights is allowed on a name, or on all that is in a folder."""
        actions = int(rights) & Right.ALL.value | (MANAGING if int(rights) & Right.MANAGE.value else 0)
        return self.allows(actions, Throughout(name) if name[-1:] in ("", "/") else name)

    def is_granted(self, actions: int) -> bool:
        """Whether any statement allows one of these actions, on whatever name."""
        return self.admin or any(not rule.denies for rule in self._rules(actions))

    def denies(self, actions: int, name: str, values: Values = _NO_TAGS) -> bool:
        """Whether a statement denies one of these actions on a name."""
        return any(layer.evaluate(name, _Scope.ITSELF, values)[1] & actions for layer in self.layers)

    def forbids(self, actions: int, subject: str | Tagged) -> bool:
        """Whether a statement denies one of these actions on a file with these tags, or on a bucket by its marker."""
        name = name_of(subject)
        values = _tag_values(subject) if isinstance(subject, Tagged) else _UNKNOWN_TAGS
        if name == top_folder(name):
            return self.denies(actions & ~ON_OBJECTS, name)
        return self.denies(actions & ON_OBJECTS, name, values)

    def _held(self, name: str, scope: _Scope, values: Values, with_public: bool = True) -> int:
        """The actions that are allowed on a name: by all layers or else by its bucket, and denied by no layer."""
        outcomes = [layer.evaluate(name, scope, values) for layer in self.layers]
        denied = 0
        for _, denied_here in outcomes:
            denied |= denied_here

        held = ALL_ACTIONS
        for allowed, _ in outcomes:
            has_usual = allowed & ~denied & _USUAL == _USUAL
            held &= allowed | (PAST if has_usual else 0)

        if self._public and with_public:
            folder = top_folder(name)
            if public := self._public.get(folder):
                given, withheld = public.evaluate(name, scope, values)
                held |= given & ~withheld & (_LIST if name == folder else ALL_ACTIONS)  # never the bucket's marker
        return held & ~denied

    def _rules(self, actions: int) -> list[_Rule]:
        return [rule for layer in self.layers for rule in layer.active if rule.actions & actions]

    # ---- listings

    def listing(self, actions: int, asked: Listing) -> Visible:
        """The names that this principal sees in a listing that needs one of these actions."""
        if self.admin and not self.denials & actions:
            return Visible()
        if folder := top_folder(asked.prefix):
            is_denied = self.denials & actions and self.denies(actions, folder, _listing_values(asked))
            if is_denied and not actions & _LISTEN:  # a reader of the feed gives no prefix, so it is only cut down
                return Visible((), ())
            return self._in_folder(actions, asked)
        if actions not in self._across:
            self._across[actions] = self._across_folders(actions)
        return self._across[actions]

    def _in_folder(self, actions: int, asked: Listing) -> Visible:
        """The names that a listing within one top folder shows."""
        folder = top_folder(asked.prefix)

        def is_allowed(listing: Listing, with_public: bool = False) -> bool:
            values = _listing_values(listing)
            if not self._held(folder, _Scope.ITSELF, values, with_public) & actions:
                return False
            is_denied = self.denials & actions and self.denies(actions, folder, values)
            return not is_denied

        public = self._public[folder].active if folder in self._public else []
        rules = [rule for rule in (*self._rules(actions), *public) if rule.actions & actions and rule.names(folder)]
        hidden = tuple(folder + each for rule in rules if rule.denies for each in listed_prefixes(rule.rest) if each)
        if is_allowed(asked, with_public=True):
            return Visible((asked.prefix,), hidden)

        # Cut it down to the listings that are allowed.  Only the values of conditions can name their prefixes.
        values = {value for rule in rules for test in rule.tests for value in test.condition.values}
        starts = {folder, *(folder + Pattern(value).beginning for value in values)}
        candidates = sorted(each for each in starts if overlap(each, asked.prefix))
        shown = tuple(each for each in candidates if is_allowed(Listing(each)))
        return Visible(shown, hidden)

    def _across_folders(self, actions: int) -> Visible:
        """The names that a listing of all top folders shows.

        These are the top folders that statements name, and those that they cover by a prefix.  Other patterns show
        none.
        """
        rules = self._rules(actions)
        wide_denials = [rule for rule in rules if rule.denies and _spans_folders(rule)]
        # These cannot be written as hidden prefixes, so nothing that they touch counts as covered.
        inexact = [rule for rule in wide_denials if rule.tests or rule.prefixes is None]

        def is_covered(prefix: str) -> bool:
            held = ALL_ACTIONS
            for layer in self.layers:
                allowed, _ = layer.evaluate(prefix, _Scope.ALL_BELOW, _ROOT)
                held &= allowed
            return bool(held & actions) and not any(rule.names(prefix, _Scope.ALL_BELOW) for rule in inexact)

        beginnings = {"", *(each.beginning for rule in rules for each in rule.patterns)}
        covered = tuple(each for each in beginnings if not top_folder(each) and is_covered(each))
        shown = list(covered)
        hidden: list[str] = []
        for rule in wide_denials:
            if rule not in inexact:
                hidden += [each for each in rule.prefixes or () if not top_folder(each)]

        named_folders = set(map(top_folder, beginnings)) - {""}
        for folder in named_folders:
            within = self._in_folder(actions, Listing(folder))
            shown += within.shown
            if folder.startswith(covered) and folder not in within.shown:
                hidden.append(folder)  # a wider prefix would show it
            else:
                hidden += within.hidden
        return Visible(tuple(sorted(shown)), tuple(sorted(hidden)))

    # ---- reasons

    def reason(self, actions: int, subject: Named) -> str:
        """Explain to a user which statements decide whether one of these actions is allowed."""
        name, scope, values = _as_evaluated(actions, subject)

        def applying(layer: Rules, denies: bool) -> str:
            """The layer's first Deny or Allow that applies, or ""."""
            rules = (rule for rule in layer.active if rule.denies == denies and rule.actions & actions)
            return next((str(rule) for rule in rules if rule.applies(name, scope, values)), "")

        def unmet(layer: Rules) -> str:
            """The layer's first Allow that has this name among its resources, as a failed condition; or ""."""
            rules = (rule for rule in layer.all if not rule.denies and rule.actions & actions)
            return next((f"the condition is not met in {rule}" for rule in rules if rule.names(name, scope)), "")

        for layer in self.layers:
            if denial := applying(layer, denies=True):
                return denial

        allowances = [applying(layer, denies=False) for layer in self.layers]
        if all(allowances):
            return "; and ".join(allowances)

        if public := self._public.get(top_folder(name)):
            of_bucket = applying(public, denies=False) or unmet(public)
            if of_bucket:
                return applying(public, denies=True) or of_bucket

        if self.allows(actions, subject):  # though no statement says so
            return _CUT_DOWN if actions & LISTINGS else "GetObject, PutObject and DeleteObject together give it"

        lacking = self.layers[allowances.index("")]
        return unmet(lacking) or f"no statement of {lacking.layer.name} allows it"


def _as_evaluated(actions: int, subject: Named) -> tuple[str, _Scope, Values]:
    """The name, the scope and the values of conditions against which statements are matched for this subject."""
    name = name_of(subject)
    if actions & LISTINGS and top_folder(name):
        listing = subject if isinstance(subject, Listing) else Listing(name)
        return top_folder(name), _Scope.ITSELF, _listing_values(listing)
    if isinstance(subject, Tagged):
        return name, _Scope.ITSELF, _tag_values(subject)
    if not isinstance(subject, str) and actions & (ON_OBJECTS | LISTINGS):
        return name, _Scope.ALL_BELOW, _UNKNOWN_TAGS
    return name, _Scope.ITSELF, _UNKNOWN_TAGS


def _spans_folders(rule: _Rule) -> bool:
    if rule.folder:
        return False
    return rule.statement.is_negated or not all(top_folder(each.beginning) for each in rule.patterns)


def _listing_values(listing: Listing) -> Values:
    return {PREFIX: listing.prefix[len(top_folder(listing.prefix)) :], DELIMITER: listing.delimiter}


def _tag_values(file: Tagged) -> Values:
    return {TAG + key: value for key, value in file.tags}
