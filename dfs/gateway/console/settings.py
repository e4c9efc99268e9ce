"""The console's calls on the settings of a bucket.  Each change makes the calls of its command, and the cluster checks
the rights.

A change that a command would ask about answers ``{"ask": message}`` and does nothing.  The page shows the message,
and sends the change again with ``confirmed``.
"""

import re
from collections.abc import Sequence
from contextlib import suppress

from attrs import asdict, evolve

from dfs.client import consequences
from dfs.client.admin.users import parse_rule, principal_of, require_actions
from dfs.client.errors import PermissionDenied
from dfs.client.event_rules import events_from_words, words_of
from dfs.client.expiry import (
    describe_filter,
    parse_tag,
    with_expiry,
    with_ids,
    with_rule_changed,
    without_expiry,
)
from dfs.client.past.history import milliseconds
from dfs.client.s3_formats.cors import allowing, cors_of, origins_of
from dfs.gateway.console import past
from dfs.gateway.console.call import Call, Document, argument
from dfs.gateway.console.cluster import picture
from dfs.gateway.http import HttpError
from dfs.health.backups import backup_of, mirrors_of
from dfs.health.layout import Layout
from dfs.health.survival import limits_of_promise, of_scheme, promise
from dfs.health.words import count, joined, listed
from dfs.protocol.messages import Action, EventRule, Right, Rule, Usage
from dfs.protocol.messages.folders import (
    ExpiryFilter,
    ExpiryRule,
    FolderInfo,
    HistorySettings,
    Locking,
    Schedule,
    quota_bytes,
    top_folder,
)
from dfs.protocol.messages.history import MAX_SNAPSHOTS
from dfs.protocol.redundancy import (
    DEFAULT_COPIES,
    Policy,
    Scheme,
    best_scheme,
    crowding,
    is_weaker,
    policy_for,
)
from dfs.protocol.rights.rules import right_names
from dfs.protocol.values import LockMode, Properties
from dfs.runtime.concurrency import next_or
from dfs.runtime.units import SIZES, format_duration, parse_age, parse_size

OFFERED = [Scheme.parse(word) for word in ("4+2", "3+2", "2+2", "2+1", "3", "2", "1")]
MAX_SCHEDULES = 4


def _bucket(call: Call) -> str:
    folder = call.text("folder")
    if not folder.strip("/") or folder != top_folder(folder):
        raise HttpError(400, "Only a bucket has settings. A bucket is a folder at the top.")
    return folder


def _age(call: Call, key: str) -> float:
    """Parse a duration field into seconds.  An empty field is 0, which turns the setting off."""
    text = call.text(key)
    return parse_age(text) if text else 0.0


def _required_age(call: Call, key: str) -> float:
    if not (age := _age(call, key)):
        raise HttpError(400, "Enter a length of time above 0.")
    return age


def size_in(call: Call, key: str) -> int | None:
    """Parse a size field into bytes, or None if it is empty.  It needs a unit, because few who type 50 mean bytes."""
    text = " ".join(call.optional(key).split())
    if not text:
        return None
    found = re.fullmatch(r"[0-9.]+ ?([a-z]+)", text.lower())
    if not (found and found[1] in SIZES):
        raise HttpError(400, f"{text!r} is not a size. Write a number and its unit, as in 50 GiB.")
    return parse_size(text)


def _filter(call: Call) -> ExpiryFilter | None:
    """Parse the tags and sizes to which an expiry rule is limited.  Tags are separated by commas, which S3 does not
    allow in them.
    """
    tags = call.optional("tags").strip()
    pairs = [parse_tag(each.strip()) for each in tags.split(",")] if tags else []
    return ExpiryFilter.of(pairs, size_in(call, "larger_than"), size_in(call, "smaller_than"))


# ---- showing


def usage_document(usage: Usage) -> Document:
    """A bucket's usage.  ``counted`` is what counts against its quota, and ``space`` what its files store."""
    counted = quota_bytes(usage.bytes, usage.past)
    return {"files": usage.files, "bytes": usage.bytes, "space": usage.space, "quota": usage.quota, "counted": counted}


async def _backup(call: Call, folder: str) -> Document:
    """Whether a bucket is backed up.  The gateway's own login asks, because a user may not see every mirror."""
    own = (await call.services.client()).mirrors
    return asdict(backup_of(folder, await own.list(), await own.unprotected()))


def _rule_documents(rules: Sequence[Rule]) -> list[Document]:
    return [{"prefix": rule.prefix, "rights": right_names(rule.rights)} for rule in rules]


def _expiry_document(rule: ExpiryRule) -> Document:
    only = describe_filter(rule.filter) if rule.filter else ""
    return asdict(rule) | {"keeps_only_newest": rule.keeps_only_newest, "only": only}


def _event_document(rule: EventRule) -> Document:
    return {"target": rule.target, "events": ",".join(words_of(rule)), "prefix": rule.prefix, "suffix": rule.suffix}


def _inheritance(info: FolderInfo) -> Document:
    """Whether a bucket inherits its window and its schedules, and what the default of all buckets is."""
    own = info.settings.history
    default = info.default_history or HistorySettings()
    return {
        "inherits": {"window": own.inherits_window, "schedules": own.inherits_schedules},
        "default": {"window_ms": default.window_ms, "schedules": [asdict(each) for each in default.schedules]},
    }


def _scheme_of(policy: Policy | None) -> Scheme:
    return policy.scheme if policy else Scheme.copies(DEFAULT_COPIES)


def _scheme_document(scheme: Scheme, layout: Layout) -> Document:
    survived = of_scheme(scheme, layout)
    return {
        "word": scheme.word,
        "name": str(scheme),
        "coded": scheme.is_coded,
        "pieces": scheme.pieces,
        "overhead": scheme.overhead,
        "disks": survived.disks,
        "machines": survived.machines,
        "limits": limits_of_promise([scheme], layout),
    }


async def _redundancy(call: Call, folder: str, is_admin: bool) -> Document:
    """
    A bucket's redundancy, for its settings page.  Only admins learn of the schemes that fit, and of the conversions.
    """
    own, default = [await call.fs.folders.redundancy(each) for each in (folder, "")]
    scheme = _scheme_of(own.policy)
    is_own = own.policy is not None and own.folder == folder
    layout = (await call.fs.monitor.health(counts=False)).layout
    if not is_admin:
        return {"scheme": _scheme_document(scheme, layout), "own": is_own}
    coding = await call.fs.folders.coding()
    machines = coding.machines
    offered = dict.fromkeys([*OFFERED, best_scheme(machines), scheme])
    return {
        "scheme": _scheme_document(scheme, layout),
        "own": is_own,
        "default": _scheme_document(_scheme_of(default.policy), layout),
        "offered": [_scheme_document(each, layout) for each in offered if crowding(each, machines)],
        "disks": sum(machines),
        "waiting": coding.waiting_bytes,
        "obstacle": coding.obstacle,
    }


async def overview(call: Call) -> Document:
    """A bucket's settings as JSON, with the user's rights in ``may``.  A setting that the user may not see is None."""
    fs = call.fs
    folder = _bucket(call)
    info = await fs.folders.info(folder)
    user = await principal_of(fs.users)
    if not user.may(Right.LIST, folder):
        raise HttpError(403, "Only those who may list the whole bucket see its settings.")
    snapshots = await past.snapshots_of(fs, folder)
    settings = info.settings
    if not (info.exists or snapshots or settings.history.window_ms):
        raise HttpError(404, "There is no such bucket. If it was deleted, look for it under Deleted.")
    usage = await next_or(fs.folders.usage(folder), Usage(folder, 0, 0, None))
    expiry = None
    with suppress(PermissionDenied):
        expiry = [_expiry_document(rule) for rule in with_ids(await fs.folders.expiry(folder))]
    may = {name: user.may(Right[name.upper()], folder) for name in ("manage", "delete", "write")}
    mirrors = mirrors_of(folder, await fs.mirrors.list())  # their targets and problems name paths of the server
    locking = settings.locking
    cors = cors_of(settings.properties or Properties())
    return {
        "exists": info.exists,
        "may": {"admin": user.admin, **may},
        "usage": usage_document(usage),
        "past": asdict(info.past),
        "public": _rule_documents(settings.public.rules(folder)),
        "cors": {"rules": [asdict(rule) for rule in cors], "origins": origins_of(cors)},
        "redundancy": await _redundancy(call, folder, user.admin),
        "trash_ms": (await fs.monitor.overview()).keep_ms,
        "window_ms": info.history.window_ms,
        "complete_from": (await fs.history.moment(folder)).exact_from_ms + 999,
        "schedules": [asdict(each) for each in info.history.schedules],
        **_inheritance(info),
        "snapshots": snapshots,
        "versioning": settings.versioning.name.lower(),
        "locking": locking and {"mode": locking.mode.name.lower(), "default_ms": locking.default_ms},
        "expiry": expiry,
        "events": [_event_document(rule) for rule in await fs.notify.rules(folder)],
        "backup": await _backup(call, folder),
        "mirrors": [picture.mirror(each) for each in mirrors if user.admin or each.user == user.name],
        "exempt": settings.is_exempt,
    }


# ---- changing


async def set_redundancy(call: Call) -> Document | None:
    """Set a bucket's scheme, as `dfs redundancy` does.  An empty scheme follows the cluster's default."""
    folder = _bucket(call)
    word = call.text("scheme").strip()
    folders = call.fs.folders
    chosen = Scheme.parse(word) if word else None
    machines = (await folders.coding()).machines
    if chosen:
        policy_for(chosen, machines)
    former = _scheme_of((await folders.redundancy(folder)).policy)
    scheme = chosen or _scheme_of((await folders.redundancy("")).policy)
    if is_weaker(scheme, former, machines) and not call.is_confirmed:
        layout = (await call.fs.monitor.health(counts=False)).layout
        now = promise(former, machines, layout)
        then = promise(scheme, machines, layout)
        return {"ask": f"This lowers safety. The files survive {now} now. With {scheme} they survive {then}."}
    await folders.set_redundancy(folder, chosen)
    return None


async def set_window(call: Call) -> Document | None:
    """Set a bucket's history window, as `dfs history set --keep` does."""
    folder = _bucket(call)
    keep = _age(call, "keep")
    if question := _before_less_history(call, await call.fs.folders.info(folder), keep):
        return question
    await call.fs.history.configure(folder, keep=keep)
    return None


async def inherit_window(call: Call) -> Document | None:
    """Have a bucket follow the default window again, as `dfs history set --default` does."""
    folder = _bucket(call)
    info = await call.fs.folders.info(folder)
    default = info.default_history or HistorySettings()
    if question := _before_less_history(call, info, default.window_ms / 1000):
        return question
    await call.fs.history.use_default(folder, schedules=False)
    return None


def _before_less_history(call: Call, info: FolderInfo, keep: float) -> Document | None:
    """The question to ask if ``keep`` seconds are less than the bucket keeps now, whether inherited or not."""
    erased = consequences.of_window(info, keep)
    return {"ask": erased} if erased and not call.is_confirmed else None


async def create_snapshot(call: Call) -> None:
    folder = _bucket(call)
    label = call.text("label").strip()
    if not 0 < len(label.encode()) < 256:
        raise HttpError(400, "The name of a snapshot has 1 to 255 bytes.")
    await call.fs.history.create_snapshot(folder, label)


async def delete_snapshot(call: Call) -> Document | None:
    folder = _bucket(call)
    label = call.text("label")
    if not call.is_confirmed:
        return {"ask": await consequences.of_snapshot(call.fs, folder, label)}
    await call.fs.history.delete_snapshot(folder, label)
    return None


async def set_schedule(call: Call) -> Document | None:
    """Schedule snapshots, as `dfs snapshot schedule` does.  A count of 0 ends the schedule with this period.

    ``instead_of`` is the period of the schedule that the user changes.  Any other is replaced only after a question.
    """
    folder = _bucket(call)
    every_ms = milliseconds(_required_age(call, "every"))
    if not 0 <= (kept := argument(call.arguments, "count", int)) <= MAX_SNAPSHOTS:
        raise HttpError(400, f"A bucket has at most {MAX_SNAPSHOTS:,} snapshots.")
    former = (await call.fs.folders.info(folder)).history.schedules
    added = Schedule(every_ms, kept, any(each.after_rounds for each in former))  # so it is in a mirror's copy
    changed_ms = milliseconds(_age(call, "instead_of")) if call.optional("instead_of") else 0
    others = [each for each in former if each.every_ms != changed_ms]
    schedules = [each for each in others if each.every_ms != every_ms] + [added] * (kept > 0)
    if len(schedules) > MAX_SCHEDULES:
        raise HttpError(400, f"A bucket has at most {MAX_SCHEDULES} schedules. Remove one first.")

    if not call.is_confirmed:
        erased = await consequences.of_schedules(call.fs, folder, schedules)
        if question := joined(consequences.of_added_schedule(others, added), erased):
            return {"ask": question}
    await call.fs.history.configure(folder, schedules=sorted(schedules, key=lambda each: each.every_ms))
    return None


async def inherit_schedules(call: Call) -> Document | None:
    """Have a bucket follow the default schedules again, as `dfs snapshot schedule --default` does."""
    folder = _bucket(call)
    info = await call.fs.folders.info(folder)
    default = info.default_history or HistorySettings()
    if not call.is_confirmed and (erased := await consequences.of_schedules(call.fs, folder, default.schedules)):
        return {"ask": erased}
    await call.fs.history.use_default(folder, keep=False)
    return None


async def set_versioning(call: Call) -> None:
    change = call.fs.versions.enable if argument(call.arguments, "on", bool) else call.fs.versions.suspend
    await change(_bucket(call))


async def set_locking(call: Call) -> Document | None:
    """Enable object lock, as `dfs lock enable` does.  With the mode "none" new versions are locked only on request."""
    folder = _bucket(call)
    mode = LockMode.__members__.get(call.text("mode").upper())
    if mode is None:
        raise HttpError(400, "The mode of a lock is governance, compliance or none.")
    length = _required_age(call, "length") if mode else 0.0
    former = (await call.fs.folders.info(folder)).settings.locking
    locking = evolve(former or Locking(), mode=mode, default_ms=milliseconds(length))
    if mode is LockMode.COMPLIANCE and locking.default_ms > locking.longest_ms:  # before versioning is turned on
        raise HttpError(400, f"A lock in compliance mode lasts at most {format_duration(locking.longest_ms / 1000)}.")
    effects = [] if former else ["This bucket will have versioning and locks for good."]
    if mode is LockMode.COMPLIANCE:
        effects.append(f"Nobody can remove a new version for {format_duration(length)}, not even an admin.")
    if effects and not call.is_confirmed:
        return {"ask": " ".join(effects)}
    await require_actions(call.fs.users, Action.PUT_LOCKING, folder)
    await call.fs.versions.enable(folder)
    await call.fs.versions.set_locking(folder, locking)
    return None


async def set_expiry(call: Call) -> Document | None:
    """
    Set an expiry rule, as `dfs expire` does, or change the named ``rule`` and keep its filter.  Without an age the rule
    is removed.
    """
    folder = _bucket(call)
    prefix = call.text("prefix")
    if not prefix.startswith(folder):
        raise HttpError(400, f"The folder must lie in this bucket, so begin it with {folder}.")
    after = _age(call, "after")
    versions_after = _age(call, "versions_after")
    name = call.optional("rule")
    only = _filter(call)
    if name and only:
        raise HttpError(400, "A rule keeps its tags and sizes. Remove it, and add another.")
    former = await call.fs.folders.expiry(folder)
    if not (after or versions_after):
        rules = without_expiry(former, prefix, name, only)
    elif name:
        rules = with_rule_changed(former, prefix, name, after, versions_after)
    else:
        rules = with_expiry(former, prefix, after or None, versions_after or None, only)
    now = call.services.runtime.wall_time()
    erased = "" if call.is_confirmed else await consequences.of_expiry(call.fs, former, rules, now, is_added=not name)
    if erased:
        return {"ask": erased}
    await call.fs.folders.set_expiry(folder, rules, former)
    return None


async def set_cors(call: Call) -> Document | None:
    """Set the allowed origins, as `dfs cors --allow` does.  No origins turns CORS off."""
    folder = _bucket(call)
    rules = allowing(call.text("origins").replace(",", " ").split())
    if origins_of(await call.fs.folders.cors(folder)) is None and not call.is_confirmed:
        return {"ask": "A program has set rules with their own methods or headers. This replaces all of them."}
    await call.fs.folders.set_cors(folder, rules)
    return None


async def add_event_rule(call: Call) -> None:
    """Add a rule of bucket notifications, as `dfs notify events --to` does."""
    folder = _bucket(call)
    events = events_from_words(call.text("events").replace(",", " ").split())
    rule = EventRule(call.text("target").strip(), events, call.text("prefix"), call.text("suffix"))
    await call.fs.notify.set_rules(folder, [*await call.fs.notify.rules(folder), rule])


async def remove_event_rule(call: Call) -> Document | None:
    """Remove a rule of bucket notifications.  The request names the rule by the fields that the page has shown."""
    folder = _bucket(call)
    given = {key: call.text(key) for key in ("target", "events", "prefix", "suffix")}
    if not call.is_confirmed:
        return {"ask": "Its events are no longer sent, not even those that still wait for the target."}
    rules = await call.fs.notify.rules(folder)
    await call.fs.notify.set_rules(folder, [rule for rule in rules if _event_document(rule) != given])
    return None


async def add_mirror(call: Call) -> None:
    """
    Add a mirror, as `dfs mirror add` does.  The cluster never talks to a target, so the page then shows the command
    that copies.
    """
    await call.fs.mirrors.add(call.text("name").strip(), _bucket(call), user=call.text("user").strip())


async def set_exempt(call: Call) -> None:
    """Mark a bucket as needing no backup, as `dfs mirror exempt` does."""
    await call.fs.mirrors.exempt(_bucket(call), argument(call.arguments, "on", bool))


async def remove_mirror(call: Call) -> Document | None:
    name = call.text("name")
    if not call.is_confirmed:
        return {"ask": "Changes are no longer copied. The files at its target stay."}
    await call.fs.mirrors.remove(name)
    return None


async def confirm_deletes(call: Call) -> Document | None:
    """Confirm a mirror's held deletes, as `dfs mirror confirm` does."""
    name = call.text("name")
    held = argument(call.arguments, "count", int)
    if not 0 < held < 1 << 63:
        raise HttpError(400, "The mirror holds no deletes back. Reload the page.")
    if not call.is_confirmed:
        deleted = f"This deletes {count(held, 'file')} at the target, or overwrites them. It may hold the last copy."
        if (await call.fs.mirrors.find(name)).details.is_repository:
            deleted = f"This lets {count(held, 'former file')} expire at the target. It may hold the last copy."
        return {"ask": f"{deleted} If you did not mean that, restore them first."}
    await call.fs.mirrors.confirm(name, count=held)
    return None


async def public(call: Call) -> Document:
    """List the public prefixes, as `dfs public` does."""
    return {"rules": _rule_documents(await call.fs.users.public())}


async def set_public(call: Call) -> Document:
    """Make a prefix public, as `dfs public --allow` does.  No rights removes its rules.

    The answer has the rules of shorter prefixes, which go on applying.
    """
    prefix = call.text("prefix")
    text = call.text("rights")
    rights = parse_rule(f":{text}").rights if text else 0
    if rights and not call.is_confirmed and (question := await _before_public(call, Rule(prefix, rights))):
        return {"ask": question}
    return {"wider": _rule_documents(await call.fs.users.set_public(prefix, rights))}


async def _before_public(call: Call, wanted: Rule) -> str:
    """What to ask before a public rule is set.  Only the form that shows the present rule sends ``is_change``."""
    present = [] if call.optional("is_change") else await call.fs.users.public()
    sentences = [
        f"This replaces the rule by which anyone may {listed(right_names(rule.rights))} here."
        for rule in present
        if rule.prefix == wanted.prefix and rule.rights & ~wanted.rights
    ]
    if wanted.rights & (Right.WRITE | Right.DELETE):
        sentences.append(
            "Anyone who reaches the gateway can then change files here and fill the disks. Set a quota too."
        )
    return joined(*sentences)
