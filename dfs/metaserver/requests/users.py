"""Handles the requests about users and their keys; see dfs.protocol.messages.users.  The caller's rights were checked
before.
"""

import hmac
from base64 import b64encode
from collections.abc import Callable
from datetime import UTC, datetime, timedelta

from attrs import evolve

from dfs.metaserver.access import own_keys, public
from dfs.metaserver.access.body_keys import BodyKeys
from dfs.metaserver.access.guests import GuestList
from dfs.metaserver.access.temporary_keys import TemporaryKeys
from dfs.metaserver.access.user_keys import UserKeys
from dfs.metaserver.apply import commands
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.services import Services
from dfs.metaserver.tables import import_notes
from dfs.metaserver.tables.accounts import Accounts, ended_tokens
from dfs.metaserver.tables.records import KeyRecord
from dfs.metaserver.tables.visible import within
from dfs.protocol import messages as m
from dfs.protocol.errors import BadRequest, PermissionDenied
from dfs.protocol.messages.permits import POLICY_PAGE
from dfs.protocol.messages.users import FORMER_MAX_KEYS, GROUP_PAGE, MAX_ACCOUNTS
from dfs.protocol.rights.evaluation import Principal
from dfs.protocol.rights.statements import check_limits
from dfs.protocol.security.logins import FIRST_USER_KEY, access_key_id, check_chosen, signing_key

SIGNING_DAYS = range(-7, 2)
"""From today: a presigned link lives for up to a week, and a client's clock may be ahead."""


def _check_statements(request: object) -> None:
    """Check the statements of a request's policy against their limits.  The state machine does not, since versions of
    Python may parse an address or a time differently.
    """
    settings = getattr(request, "settings", None)
    policy = settings.own_policy if settings else getattr(request, "policy", None)
    if policy:
        check_limits(policy.statements)


class UserRequests:
    """
    Handles the requests about users, keys, named policies and signatures.

    :param leading: the present leadership; raises NotLeader or Unavailable.
    """

    def __init__(self, services: Services, leading: Callable[[], Leader], guests: GuestList) -> None:
        self._services = services
        self._database = services.database
        self._leading = leading
        self._keys = UserKeys(services)
        self._guests = guests
        self._temporary = TemporaryKeys(services)
        self._body_keys = BodyKeys(services.runtime.threads)

    async def access(self, request: m.GetAccess, user: Principal) -> m.Access:
        accounts = self._services.machine.accounts
        return m.Access(user.user, accounts.protected, accounts.at_rest, () if user.admin else user.describe())

    async def list_users(self, request: m.ListUsers) -> m.AccountPage:
        """List a page of users.  A page with many keys ends early, so that it fits a message."""
        accounts = await self._accounts()
        count = 0
        by_name = {request.only: accounts.by_name[request.only]} if request.only in accounts.by_name else {}
        by_name = by_name if request.only else dict(accounts.by_name)
        page: list[m.Account] = []
        names = sorted(name for name in by_name if name > request.after and not by_name[name].provider)
        for each in [by_name[name] for name in names[:MAX_ACCOUNTS]]:
            groups = tuple(group.name for group in accounts.groups_of(each.user.name))
            count += len(each.keys) + len(groups) // 4
            if count > MAX_ACCOUNTS * FORMER_MAX_KEYS:
                break
            page.append(m.Account(each.user, tuple(key.info for key in each.keys), each.terms, groups))
        return m.AccountPage(tuple(page))

    async def list_policies(self, request: m.ListNamedPolicies) -> m.NamedPolicyPage:
        accounts = await self._accounts()
        user = request.of_user
        known = {*accounts.policies_of(user), *accounts.by_name[user].policies} if user in accounts.by_name else ()
        names = sorted(name for name in (known if user else accounts.policies) if name > request.after)[:POLICY_PAGE]
        page = [accounts.policies[name] for name in names]
        return m.NamedPolicyPage(tuple(page[: POLICY_PAGE // 2] if any(each.statements for each in page) else page))

    async def list_groups(self, request: m.ListGroups) -> m.GroupPage:
        groups = (await self._accounts()).groups
        return m.GroupPage(tuple(groups[name] for name in sorted(groups) if name > request.after)[:GROUP_PAGE])

    async def list_import_notes(self, request: m.ListImportNotes) -> m.ImportNotePage:
        self._leading()
        return m.ImportNotePage(await self._database.read(import_notes.page, request.after))

    async def set_import_note(self, request: m.SetImportNote) -> m.Done:
        self._leading()
        return await self._database.propose(request, m.Done)

    async def add_key(self, request: m.AddKey, user: Principal) -> m.NewKey:
        self._leading()
        if request.chosen is not None:
            check_chosen(request.chosen)
        _check_statements(request)
        settings = request.settings
        key = self._keys.new(request.lifetime_ms, request.chosen, settings)
        key = evolve(key, made_by=own_keys.maker(self._services.machine.accounts, user.name, request.user.name))
        command = commands.filled(commands.AddKey, request, key=key, own_policy=settings.own_policy)
        key = await self._database.propose(command, KeyRecord)
        return m.NewKey(key.info.number, self._keys.unseal(key))

    async def restore_account(self, request: m.RestoreAccount) -> m.Done:
        """Restore a saved user or one of its keys.  A key keeps its number and its secrets, so applications can go on
        using it.
        """
        self._leading()
        command = commands.RestoreAccount(request.operation, request.user, request.terms, None, None)
        if (saved := request.key) is not None:
            owner = (await self._accounts()).by_key.get(saved.info.number)
            if saved.info.number < FIRST_USER_KEY or (owner is not None and owner[0].name != request.user.name):
                raise BadRequest(f"the key {access_key_id(saved.info.number)} belongs to another user")
            if saved.info.access_key:
                check_chosen(m.ChosenKey(saved.info.access_key, saved.chosen_secret))
            if saved.own_policy is not None:
                check_limits(saved.own_policy.statements)
            key = self._keys.seal(saved.info, saved.secret, saved.chosen_secret)
            command = evolve(command, key=key, own_policy=saved.own_policy)
        return await self._database.propose(command, m.Done)

    async def change_group(self, request: m.ChangeGroup | m.RemoveGroup) -> m.Done:
        self._leading()
        return await self._database.propose(request, m.Done)

    async def change(
        self, request: m.ChangeUser | m.RevokeKeys | m.Protect | m.ChangeTerms | m.ChangeKey | m.SetNamedPolicy
    ) -> m.Done:
        """Change a user, a key or a policy, by proposing the request itself as the command."""
        self._leading()
        _check_statements(request)
        return await self._database.propose(request, m.Done)

    async def set_public(self, request: m.SetPublic) -> m.Done:
        """Set a bucket's public access."""
        self._leading()
        _check_statements(request)
        return await self._database.propose(request, m.Done)

    async def list_public(self, request: m.ListPublic, user: Principal) -> m.PublicPage:
        self._leading()
        return await self._database.read(within, user, public.page, request.start)

    async def guests(self, request: m.ListGuests) -> m.Guests:
        others = await self._services.peers.ask_all(m.ListGuests(False), m.Guests) if request.everywhere else {}
        theirs = [guest for answer in others.values() for guest in answer.guests]
        return m.Guests(self._guests.merged(theirs, self._services.seconds()))

    async def signing_key(self, request: m.GetSigningKey | m.GetChosenSigningKey, user: Principal) -> m.SigningKey:
        """Derive the Signature Version 4 key of an access key for one day.  It reveals nothing of the secret."""
        await self._accounts()
        is_given = isinstance(request, m.GetSigningKey)
        access_key = access_key_id(request.key) if isinstance(request, m.GetSigningKey) else request.access_key
        token = request.token if isinstance(request, m.GetSigningKey) else b""
        number, secret = self._s3_secret(access_key, token)
        owner = self._temporary.owner(token) if token else self._keys.owner(number)
        if request.service not in ("s3", "sts") and owner.admin and not user.admin:
            # with the console's key it could sign in as that admin at another gateway
            raise PermissionDenied(f"permission denied: {user.name} is not an admin, so gets only S3 keys of admins")
        today = datetime.fromtimestamp(self._services.runtime.wall_time(), UTC)
        if request.day not in [f"{today + timedelta(days):%Y%m%d}" for days in SIGNING_DAYS]:
            raise BadRequest(f"the date {request.day!r} is not within the last week", hint="check the client's clock")
        key = signing_key(secret, request.day, request.region, request.service)
        ended = await self._database.read_stale(ended_tokens, number) if request.service == "console" else ()
        return m.SigningKey(key, 0 if is_given else number, ended)

    async def end_token(self, request: m.EndToken) -> m.Done:
        self._leading()
        self._keys.owner(request.key)  # refuses an unknown key, whose record nothing would remove
        return await self._database.propose(request, m.Done)

    async def check_signature(self, request: m.CheckSignature) -> m.SignatureChecked:
        """
        Verify a Version 2 signature.  The answer is only yes or no, so a gateway can check signatures but not make
        them.
        """
        await self._accounts()
        number, secret = self._s3_secret(request.access_key, request.token, request.even_disabled)
        if request.sha512:
            expected = hmac.digest(secret.encode(), request.text, "sha512")
            return m.SignatureChecked(number, hmac.compare_digest(expected, request.sha512))
        expected = b64encode(hmac.digest(secret.encode(), request.text, "sha1"))
        return m.SignatureChecked(number, hmac.compare_digest(expected, request.signature.encode()))

    async def body_key(self, request: m.GetBodyKey, user: Principal) -> m.SigningKey:
        await self._accounts()
        number, secret = self._keys.s3_secret(request.access_key)
        if self._keys.owner(number).name != user.name:
            raise PermissionDenied(f"permission denied: this key does not belong to {user.name}")
        return m.SigningKey(await self._body_keys.derive(secret.encode(), request.salt, request.is_argon2))

    def _s3_secret(self, access_key: str, token: bytes, even_disabled: bool = False) -> tuple[int, str]:
        if token:
            login = self._temporary.login(token)
            return login.key, login.secret_access_key
        return self._keys.s3_secret(access_key, even_disabled)

    async def _accounts(self) -> Accounts:
        """The accounts, by a linearizable read."""
        return await self._database.read(lambda _: self._services.machine.accounts)
