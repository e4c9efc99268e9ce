"""Routes each address of the console to its handler.

``/_console/`` has the pages and ``/_console/api/`` their calls, ``/_share/`` the links, ``/metrics`` the figures.
The manual is at ``/_console/manual/``.
"""

import json
from collections.abc import Callable, Coroutine
from importlib.resources import files as package_files
from typing import Any
from urllib.parse import urlencode

from attrs import evolve

from dfs import __version__
from dfs.client.admin.monitor import Snapshot
from dfs.client.admin.prometheus import CONTENT_TYPE, exposition
from dfs.client.errors import DFSError, FileExists, HistoryGone, Unavailable
from dfs.codec.text import pasted
from dfs.gateway.console import (
    access,
    archive,
    details,
    files,
    home,
    past,
    rights,
    search,
    settings,
    sharing,
    sign_on,
    trash,
)
from dfs.gateway.console.call import Call, Document, argument, endpoint, message_of, read_json
from dfs.gateway.console.cluster import backup, growth, health, notifications
from dfs.gateway.console.https import way_to_https
from dfs.gateway.console.manual import Manual
from dfs.gateway.console.sessions import Sessions, Signer, header_token
from dfs.gateway.console.sharing import SHARE
from dfs.gateway.console.tokens import Token
from dfs.gateway.facts import facts_of
from dfs.gateway.http import HttpError, Request, Response
from dfs.gateway.s3.errors import S3Error, translate
from dfs.gateway.services import Services, within
from dfs.gateway.sso.directory import Directory
from dfs.health import Health, ProblemKind
from dfs.protocol.messages import Right, is_provider_name
from dfs.protocol.rights.evaluation import Principal
from dfs.runtime.address import Address
from dfs.runtime.container import has_private_network
from dfs.runtime.errors import SettingError

PAGES = "/_console/"
API = "/_console/api/"
MANUAL = "/_console/manual/"
CALLBACK = "/_console/sso/"  # and the provider's name, so that no provider can answer for another
READ_TIMEOUT = 10.0
SCRAPE_TIMEOUT = 6.0  # Prometheus gives up after 10 s
NAMING = (
    ProblemKind.MIRROR,
    ProblemKind.EVENTS_LOST,
    ProblemKind.WIDE_RULE,
    ProblemKind.OPEN_HISTORY,
    ProblemKind.WEAK_DENY,
    ProblemKind.LOOSE_PUBLIC,
    ProblemKind.UNNAMED_KEY,
    ProblemKind.OTHER,
)
"""The kinds whose subjects may tell of a folder or a user."""
TYPES = {"html": "text/html", "css": "text/css", "js": "text/javascript"}
HEADERS = {
    "Content-Security-Policy": "default-src 'self'; img-src 'self' data:; base-uri 'none'; form-action 'none';"
    " frame-ancestors 'none'; require-trusted-types-for 'script'",
    "X-Content-Type-Options": "nosniff",
    "Referrer-Policy": "same-origin",
    "Cache-Control": "no-store",
}

CALLS: dict[str, Callable[[Call], Coroutine[Any, Any, Document | Response | None]]] = {
    "POST whatif": health.what_if,
    "POST node": health.change_node,
    "GET growth": growth.overview,
    "POST add-disk": growth.add_disk,
    "POST add-machine": growth.add_machine,
    "GET backup-buckets": backup.buckets,
    "POST test-target": backup.test_target,
    "POST check-backup": backup.check,
    "POST backup-key": backup.new_key,
    "POST add-backup": backup.add,
    "POST target-keys": backup.set_keys,
    "GET backup-target": backup.stored_target,
    "GET backup-history": backup.history,
    "POST leave-out": backup.leave_out,
    "POST copy-now": backup.copy_now,
    "GET notifications": notifications.targets,
    "POST add-notification": notifications.add,
    "POST remove-notification": notifications.remove,
    "POST test-notifications": notifications.send_test,
    "GET files": files.list_folder,
    "GET may": home.rights_in,
    "GET find": search.find,
    "GET details": details.details,
    "GET versions": details.versions,
    "GET zip-size": archive.measure,
    "GET zip": archive.download,
    "GET check-download": files.check_download,
    "GET file": files.download,
    "POST check-upload": files.check_upload,
    "PUT file": files.upload,
    "POST share": sharing.share,
    "POST folder": files.make_folder,
    "POST rename": files.rename,
    "POST move": files.move,
    "POST delete": files.delete,
    "POST end-delete": files.end_delete,
    "POST restore-bucket": files.restore_bucket,
    "GET moment": past.find_moment,
    "POST compare": past.compare,
    "POST undo": past.undo,
    "GET timeline": trash.timeline,
    "GET retention": trash.retention,
    "GET deleted": trash.deleted,
    "POST restore": trash.restore,
    "POST restore-as": files.restore_as,
    "POST restore-folder": trash.restore_folder,
    "GET settings": settings.overview,
    "POST redundancy": settings.set_redundancy,
    "POST window": settings.set_window,
    "POST inherit-window": settings.inherit_window,
    "POST snapshot": settings.create_snapshot,
    "POST delete-snapshot": settings.delete_snapshot,
    "POST schedule": settings.set_schedule,
    "POST inherit-schedules": settings.inherit_schedules,
    "POST versioning": settings.set_versioning,
    "POST locking": settings.set_locking,
    "POST cors": settings.set_cors,
    "POST expiry": settings.set_expiry,
    "POST event-rule": settings.add_event_rule,
    "POST remove-event-rule": settings.remove_event_rule,
    "POST mirror": settings.add_mirror,
    "POST exempt": settings.set_exempt,
    "POST remove-mirror": settings.remove_mirror,
    "POST confirm-deletes": settings.confirm_deletes,
    "GET public": settings.public,
    "POST public": settings.set_public,
    "GET access": access.overview,
    "POST user": access.add_user,
    "POST remove-user": access.remove_user,
    "POST group": access.change_group,
    "GET keys": access.own_keys,
    "POST key": access.add_key,
    "POST temporary-key": sign_on.temporary_key,
    "POST revoke": access.revoke_key,
    "GET rights": rights.of_user,
    "POST rights": access.change_rights,
    "POST attach": access.attach,
    "POST enable": access.enable,
    "POST policy": access.set_policy,
    "POST remove-policy": access.remove_policy,
    "POST quota": access.set_quota,
}
OF_DISKS = ("GET growth", "POST add-disk", "POST add-machine", "POST whatif")
"""These tell of the server's disks, so they are for admins."""
DURING_OUTAGE = ("GET session", "GET health", "POST logout")
STATUSES: dict[type[DFSError], int] = {FileExists: 409, HistoryGone: 410}  # where they differ from S3's
COUNTED = {"GET file": "ConsoleDownload", "GET zip": "ConsoleDownload", "PUT file": "ConsoleUpload"}


def is_for_console(request: Request) -> bool:
    """Whether a request is for the console and not for S3.  What an S3 client signed is never the console's, so buckets
    may have any name.
    """
    if request.headers.get("authorization", "").startswith("AWS") or "Signature=" in request.raw_query:
        return False
    if request.headers.get("content-type", "").startswith("multipart/") and request.path == "/metrics":
        return False  # a form for the bucket of that name has its signature in its body
    if request.path == "/":
        return "text/html" in request.headers.get("accept", "")
    return request.path == "/metrics" or f"{request.path}/".startswith((PAGES, SHARE))


def needs_first_gateway(request: Request) -> bool:
    """Whether only the first gateway process can answer a console request, because it holds the used tickets and the
    last health.
    """
    return request.path.startswith(PAGES) and f"{request.method} {request.path.removeprefix(API)}" not in CALLS


def _json(document: Document | None, headers: dict[str, str] | None = None) -> Response:
    return Response(200, {"Content-Type": "application/json", **(headers or {})}, json.dumps(document or {}).encode())


def _refusal(error: Exception, advice: str = "") -> Response:
    status = error.status if isinstance(error, HttpError | S3Error) else 400
    if isinstance(error, DFSError):
        status = STATUSES.get(type(error)) or translate(error).status
    headers = {"Content-Type": "text/plain; charset=utf-8", **HEADERS}
    message = message_of(error)
    if advice and isinstance(error, DFSError) and status == 403:
        message += f" Also, {advice}."
    return Response(status, headers, f"{message}\n".encode())


async def _without_session(request: Request) -> object:
    """Read the arguments of a call that signs in, and so has no session yet."""
    if "x-dfs-token" not in request.headers:  # another site's form cannot send it
        raise HttpError(403, f"Sign in at {PAGES}.")
    return await read_json(request)


class Console:
    """Answers the requests for the console.

    :ivar https: where the gateway serves HTTPS, once it listens.
    """

    def __init__(self, services: Services, directory: Directory) -> None:
        self.https: Address | None = None
        self._is_container = has_private_network()
        self._services = services
        self._sign_on = sign_on.SignOn(services, directory)
        self._sessions = Sessions(services)
        self._health = health.SafetyPage(services)
        self._manual = Manual(services.runtime.threads)
        folder = package_files("dfs.gateway.console") / "static"
        self._static = {each.name: each.read_bytes() for each in folder.iterdir()}

    async def respond(self, request: Request) -> Response:
        try:
            response = await self._route(request)
        except (HttpError, DFSError, S3Error, SettingError) as error:
            refusal = _refusal(error, request.origin.advice)
            return sharing.as_page(request, refusal) if request.path.startswith(SHARE) else refusal
        response.headers = HEADERS | response.headers
        response.refusal = _refusal
        return response

    async def _route(self, request: Request) -> Response:
        path = request.path
        if path.startswith(API):
            return await self._api(request, f"{request.method} {path.removeprefix(API)}")
        if request.method not in ("GET", "HEAD"):
            raise HttpError(405, "This address can only be read.")
        if path == "/metrics":
            return await self._metrics(request)
        if path.startswith(SHARE):
            request.exchange.operation = "SharedLink"
            link, _ = await self._sessions.check(sharing.token_in(path), "link")
            request.share.trust()
            fs = (await self._services.client()).acting_as(link.access_key, facts_of(request))
            return await sharing.shared(request, fs, link.subject)
        if not path.startswith(PAGES):
            return Response(302, {"Location": f".{PAGES}"})
        if f"{path}/" == MANUAL:
            return Response(302, {"Location": "manual/"})
        if path.startswith(MANUAL):
            return await self._manual.respond(path.removeprefix(MANUAL))
        if is_provider_name(provider := path.removeprefix(CALLBACK)):
            return Response(302, {"Location": f"../#sso={provider}&{urlencode(request.query)}"})
        name = path.removeprefix(PAGES) or "index.html"
        if name not in self._static:
            raise HttpError(404, f"There is no such page. The console is at {PAGES}.")
        return Response(200, {"Content-Type": f"{TYPES[name.rpartition('.')[2]]}; charset=utf-8"}, self._static[name])

    async def _api(self, request: Request, route: str) -> Response:
        if route == "POST login":
            return await self._login(request)
        if route == "GET https":
            external_url = self._services.config.external_url
            return _json(way_to_https(self.https, external_url, request.origin, self._is_container))
        if route in self._sign_on.calls:
            return _json(await self._sign_on.calls[route](await _without_session(request)))
        session, signer = await self._sessions.by_cookie(request, may_be_stale=route in DURING_OUTAGE)
        request.share.trust()
        if route == "GET session":
            return _json(self._describe(request, session, signer))
        if route == "POST logout":
            return _json(await self._logout(session), self._sessions.cookie(request, None))
        if route == "POST end-link":
            await self._sessions.end_link(sharing.token_in(argument(await read_json(request), "link", str)), signer)
            return _json(None)
        if route == "GET health":
            return _json(await self._health.document(signer))
        if route not in CALLS:
            raise HttpError(404, "The gateway does not know this call. Reload the page.")
        if route in OF_DISKS and not signer.user.admin:
            raise HttpError(403, "Only admins see the disks.")
        request.exchange.operation = COUNTED.get(route, "")
        arguments = await read_json(request) if request.method == "POST" else request.query
        own = await within(self._services, READ_TIMEOUT, self._services.client())
        fs = own.acting_as(signer.access_key, facts_of(request))
        work = CALLS[route](Call(self._services, request, signer.access_key, fs, arguments, self._health.layout))
        answer = await (within(self._services, READ_TIMEOUT, work) if request.method == "GET" else work)
        return answer if isinstance(answer, Response) else _json(answer)

    async def _login(self, request: Request) -> Response:
        given = await _without_session(request)
        if isinstance(given, dict) and "ticket" in given:
            signer = await self._sessions.by_ticket(argument(given, "ticket", str))
        elif isinstance(given, dict) and "provider" in given:
            login = await self._sign_on.finish(given)
            signer = await self._sessions.by_secret(login.session_token, login.secret_access_key)
        else:
            signer = await self._by_typed(request, pasted(argument(given, "key", str)), argument(given, "secret", str))
        session = self._sessions.begin(signer)
        return _json(self._describe(request, session, signer), self._sessions.cookie(request, session))

    async def _logout(self, session: Token) -> Document:
        """End a session.  The browser loses its cookie even if the cluster cannot record that, and gets a ``note``."""
        try:
            await self._sessions.end(session)
        except DFSError as error:
            note = "This browser is signed out, but a copy of its cookie would work for up to 12 hours."
            return {"note": f"{note} {message_of(error)}"}
        return {}

    async def _by_typed(self, request: Request, access_key: str, secret: str) -> Signer:
        """Authenticate by a key and a secret that the user has typed.  A long key stays out of the audit log: it is
        more likely a secret in the wrong field.
        """
        shown = access_key if len(access_key) <= 32 else ""
        await self._services.refusals.before_secret(request, shown)
        try:
            return await self._sessions.by_secret(access_key, secret)
        except HttpError:
            await self._services.refusals.wrong_secret(request, shown, "PermissionDenied")
            raise

    def _describe(self, request: Request, session: Token, signer: Signer) -> Document:
        return {
            "name": signer.user.name,
            "admin": signer.user.admin,
            "home": home.home_of(signer.user),
            "token": header_token(session),
            "endpoint": endpoint(self._services, request),
            "version": __version__,
        }

    async def _metrics(self, request: Request) -> Response:
        scheme, _, line = request.headers.get("authorization", "").partition(" ")
        if scheme.lower() != "bearer":
            raise HttpError(401, "Send a login line as a bearer token; `dfs user add prometheus` prints one.")
        try:
            signer = await self._by_typed(request, "", line.strip())
            request.share.trust()
            snapshot = await within(self._services, SCRAPE_TIMEOUT, self._snapshot(signer.user))
        except Unavailable:
            snapshot = None
        text = await self._services.runtime.threads.run(exposition, snapshot)
        return Response(200, {"Content-Type": CONTENT_TYPE}, text.encode())

    async def _snapshot(self, user: Principal) -> Snapshot:
        """The cluster's metrics, without the folders that this user may not list.  The gateway's own login reads them,
        so they are filtered here.
        """
        snapshot = await (await self._services.client()).monitor.snapshot(self._services.config.replication)
        snapshot.buckets = [usage for usage in snapshot.buckets if user.may(Right.LIST, usage.folder)]
        mirrors = snapshot.status.get("mirrors", ())
        snapshot.status["mirrors"] = [each for each in mirrors if user.may(Right.LIST, each["folder"])]
        if snapshot.health is not None and not user.admin:
            snapshot.health = _without_names(snapshot.health, {each["name"] for each in snapshot.status["mirrors"]})
        return snapshot


def _without_names(found: Health, mirrors: set[str]) -> Health:
    """
    Blank the names of all mirrors but ``mirrors`` in a health report.  Their problems still count.  An alarm of another
    release may name one.
    """
    problems = (
        evolve(each, subject="") if each.kind in NAMING and each.subject not in mirrors else each
        for each in found.problems
    )
    return evolve(found, problems=tuple({(each.kind, each.subject): each for each in problems}.values()))
