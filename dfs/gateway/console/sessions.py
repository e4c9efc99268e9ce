"""Signs users in to the console, and checks their sessions.

A session is a token in an HttpOnly cookie; each change also carries a header that only the console's pages know.
HTTP and HTTPS have a cookie each, because a browser lets no plain page replace a Secure cookie of the same name.
Each request asks the cluster for the key and for the tokens that were ended, so signing out holds on every gateway.
While the cluster is away, the keys that were seen last and admin's are believed.  That opens the page of health and
nothing else.
"""

import hashlib
import hmac
import re
from contextlib import suppress

from attrs import evolve, field, frozen
from twisted.logger import Logger

from dfs.client.admin.users import principal_of
from dfs.client.errors import BadRequest, DFSError, PermissionDenied
from dfs.codec.text import pasted
from dfs.gateway.console.tokens import LIFETIMES, SCOPE, Token, day_of, end_of
from dfs.gateway.http import HttpError, Request
from dfs.gateway.services import Services, within
from dfs.protocol.messages.users import ADMIN, MAX_ENDED_TOKENS, EndedToken
from dfs.protocol.rights.evaluation import Principal
from dfs.protocol.security.logins import Login, is_chosen, signing_key

MAX_REMEMBERED = 1024  # keys
MAX_TICKETS = 32  # of one user that were used and have not ended
CLUSTER_TIMEOUT = 3.0  # seconds until the cluster counts as away
WRONG_KEY = "This key is wrong, or was revoked."
FOR_ADMINS = " Admins can sign in only at a gateway that runs as an admin."
ENDED = {
    "ticket": "This address was used already or is too old. Run dfs console again.",
    "session": "Sign in first.",
    "link": "This link has expired, was ended, or is incomplete. Ask for a new one.",
}

_log = Logger()


@frozen
class Signer:
    """A signed-in user, with the key that signs their tokens on one day, and the ids of those that were ended."""

    user: Principal
    access_key: str
    day: str
    key: bytes = field(repr=False)
    ended: tuple[int, ...] = ()


def header_token(session: Token) -> str:
    """The CSRF token of a session, which each request that changes something carries in X-Dfs-Token."""
    return hashlib.sha256(str(session).encode()).hexdigest()


def _browser_scheme(request: Request) -> str:
    """The scheme by which the browser has come, or "" if the request does not tell.  A proxy that adds no header makes
    HTTPS look like HTTP, so only the address of the page proves plain HTTP.
    """
    if request.origin.scheme == "https":
        return "https"
    page = request.headers.get("origin") or request.headers.get("referer", "")
    scheme = page.partition(":")[0]
    return scheme if scheme in ("http", "https") else ""


class Sessions:
    """
    Signs users in to the console, and checks their sessions.  The methods raise HttpError, or DFSError if the cluster
    cannot answer.
    """

    def __init__(self, services: Services) -> None:
        self._services = services
        self._now = services.runtime.wall_time
        name = f"dfs-{services.login.cluster.hex()[:8]}"  # cookies do not tell the ports of a host apart
        self._cookie_names = {"https": name, "http": f"{name}-http"}
        self._advice = "" if services.login.user == ADMIN.name else FOR_ADMINS
        self._seen: dict[tuple[str, str], Signer] = {}
        self._used: dict[Token, str] = {}  # tickets, and their users
        self._started = services.runtime.reactor.seconds()

    async def _signer(self, access_key: str, day: str, may_be_stale: bool = True) -> Signer | None:
        """The signer of this key, or None if the key does not work.

        :param may_be_stale: while the cluster is away, return what was known before.
        """

        async def ask() -> Signer:
            own = await self._services.client()
            answer = await own.users.token_key(access_key, day, *SCOPE)
            user = await principal_of(own.acting_as(access_key).users)
            return Signer(user, access_key, day, answer.key, answer.ended)

        if end_of(access_key) <= self._now():
            return None
        known = self._seen.get((access_key, day)) if may_be_stale else None
        login = self._services.login
        if may_be_stale and not known and access_key == login.access_key_id and login.user == ADMIN.name:
            known = Signer(Principal(ADMIN), access_key, day, login.signing_key(day, *SCOPE))

        try:
            signer = await within(self._services, CLUSTER_TIMEOUT if known else 3 * CLUSTER_TIMEOUT, ask())
        except PermissionDenied, BadRequest:
            self._seen.pop((access_key, day), None)
            return None
        except DFSError:
            if known is None:
                raise
            return known

        self._seen[access_key, day] = signer
        if len(self._seen) > MAX_REMEMBERED:
            del self._seen[next(iter(self._seen))]
        return signer

    async def check(self, text: str, purpose: str, may_be_stale: bool = False) -> tuple[Token, Signer]:
        token = Token.parse(text)
        signer = await self._signer(token.access_key, token.day, may_be_stale) if token else None
        if not (token and signer and token.is_valid(signer.key, purpose, self._now())) or token.id in signer.ended:
            advice = self._advice if purpose == "ticket" else ""
            raise HttpError(403 if purpose == "link" else 401, ENDED[purpose] + advice)
        return token, signer

    async def by_ticket(self, text: str) -> Signer:
        """Authenticate by the ticket of `dfs console`.  It works once, because it stands in a command line and in the
        browser's history.

        The cluster records the use for the other gateways.  It cannot while it is away, so a gateway also remembers
        the tickets that it has taken, and takes none that is older than its memory.
        """
        ticket, signer = await self.check(text, "ticket", may_be_stale=True)
        self._used = {each: user for each, user in self._used.items() if each.expires > self._now()}
        has_too_many = [*self._used.values()].count(signer.user.name) >= MAX_TICKETS
        if ticket in self._used or has_too_many or self._is_before_start(ticket):
            raise HttpError(401, ENDED["ticket"])

        self._used[ticket] = signer.user.name
        try:
            await within(self._services, CLUSTER_TIMEOUT, self._record_end(ticket))
        except DFSError as error:  # the page of health is needed most while the cluster is away
            _log.warn("only this gateway knows that a link of `dfs console` was used: {why}", why=error.message)
        return signer

    def _is_before_start(self, ticket: Token) -> bool:
        """Whether a ticket was made before the second in which this gateway started."""
        uptime: float = self._services.runtime.reactor.seconds() - self._started
        return ticket.expires - LIFETIMES["ticket"] < int(self._now() - uptime)

    async def by_secret(self, access_key: str, secret: str) -> Signer:
        """Authenticate by a secret.  ``secret`` is that of the access key, or a whole login line, as it was pasted."""
        padded = pasted(secret, keeps_spaces=True)
        secret = pasted(secret)
        if is_chosen(access_key) and not secret.startswith("login1:"):
            return await self._by_chosen(access_key, secret, padded)
        if ":" in secret:
            try:
                login = Login.parse(secret)
            except ValueError:
                raise HttpError(401, "This login line is not complete. Paste all of it.") from None
            access_key = login.session_token or login.access_key_id
            secret = login.secret_access_key

        signer = await self._signer(access_key, day_of(self._now()))
        if signer is None or not hmac.compare_digest(signer.key, signing_key(secret, signer.day, *SCOPE)):
            raise HttpError(401, WRONG_KEY + self._advice)
        return signer

    async def _by_chosen(self, access_key: str, *readings: str) -> Signer:
        """Authenticate by an S3 access key and secret that the user has chosen.  The session is that of the key to
        which they belong.

        :param readings: of the secret.  A chosen one may really begin or end with a space.
        """

        async def ask() -> tuple[str, bytes]:
            return await (await self._services.client()).users.signer(access_key, day, *SCOPE)

        day = day_of(self._now())
        with suppress(PermissionDenied):
            given, key = await within(self._services, 3 * CLUSTER_TIMEOUT, ask())
            is_right = any(hmac.compare_digest(key, signing_key(each, day, *SCOPE)) for each in readings)
            if is_right and (signer := await self._signer(given, day)):
                return signer
        raise HttpError(401, WRONG_KEY + self._advice)

    async def by_cookie(self, request: Request, may_be_stale: bool) -> tuple[Token, Signer]:
        """Authenticate by the cookie of the browser's scheme.  A browser also sends the plain cookie by HTTPS, where
        it would outlast signing out.
        """
        cookies = dict(re.findall(r"(?:^|[;, ])(dfs-[\w-]+)=([\w.~]*)", request.headers.get("cookie", "")))
        by_scheme = {scheme: cookies.get(name, "") for scheme, name in self._cookie_names.items()}
        by_scheme[""] = by_scheme["https"] or by_scheme["http"]
        session, signer = await self.check(by_scheme[_browser_scheme(request)], "session", may_be_stale)

        sent = request.headers.get("x-dfs-token", "").encode()
        if request.method not in ("GET", "HEAD") and not hmac.compare_digest(sent, header_token(session).encode()):
            raise HttpError(403, "This page is from an earlier session. Reload it.")
        return session, signer

    def begin(self, signer: Signer) -> Token:
        nonce = int.from_bytes(self._services.runtime.entropy(8))
        expires = int(self._now()) + LIFETIMES["session"]
        return Token(signer.access_key, signer.day, expires, nonce).signed(signer.key, "session")

    async def end(self, token: Token) -> None:
        """End a session or a link on every gateway."""
        scope = token.access_key, token.day
        if known := self._seen.get(scope):  # or an outage would bring the token back
            self._seen[scope] = evolve(known, ended=(*known.ended[-MAX_ENDED_TOKENS:], token.id))
        await within(self._services, 2 * CLUSTER_TIMEOUT, self._record_end(token))

    async def _record_end(self, token: Token) -> None:
        own = await self._services.client()
        await own.users.end_token(token.access_key, EndedToken(token.id, 1000 * token.expires))

    async def end_link(self, text: str, by: Signer) -> None:
        """End a shared link.  Only the user who made it and admins may."""
        try:
            link, maker = await self.check(text, "link")
        except HttpError:
            raise HttpError(400, "This is no link that works. Paste all of it, unless it has ended already.") from None
        if not by.user.admin and by.user.name != maker.user.name:
            raise HttpError(403, "Another user made this link. Ask that user or an admin to end it.")
        await self.end(link)

    def cookie(self, request: Request, session: Token | None) -> dict[str, str]:
        """
        The header that sets the session cookie, or with None removes it.  Without a Path it goes to the console's API
        alone.
        """
        scheme = _browser_scheme(request) or "http"
        name = self._cookie_names[scheme]
        secure = "; Secure" if scheme == "https" else ""
        age = LIFETIMES["session"] if session else 0
        return {"Set-Cookie": f"{name}={session or ''}; Max-Age={age}; HttpOnly; SameSite=Strict{secure}"}
