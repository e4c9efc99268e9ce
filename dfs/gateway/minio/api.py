"""Routes each request of MinIO's admin API to its handler, after authenticating the caller."""

import re
from collections.abc import Awaitable, Callable

from dfs.client.iam.document import BadPolicy
from dfs.gateway.facts import facts_of
from dfs.gateway.http import Request, Response
from dfs.gateway.minio import cluster, groups, keys, policies, users
from dfs.gateway.minio.call import AdminCall, AdminError, plain
from dfs.gateway.s3.auth.authentication import sender_of
from dfs.gateway.s3.auth.signature_v2 import is_in_header
from dfs.gateway.s3.errors import S3Error, translate
from dfs.gateway.s3.payload import Payload
from dfs.gateway.services import Services
from dfs.protocol.errors import BadRequest, DFSError, FileExists

MAX_BODY = 64 << 10
PREFIX = "/minio/admin/v3/"
CALLS: dict[str, Callable[[AdminCall], Awaitable[Response]]] = {
    "GET info": cluster.info,
    "GET get-bucket-quota": cluster.get_quota,
    "PUT set-bucket-quota": cluster.set_quota,
    "PUT add-user": users.add,
    "GET list-users": users.list_all,
    "GET user-info": users.info,
    "PUT set-user-status": users.set_status,
    "DELETE remove-user": users.remove,
    "PUT update-group-members": groups.update_members,
    "GET groups": groups.list_all,
    "GET group": groups.info,
    "PUT set-group-status": groups.set_status,
    "PUT add-canned-policy": policies.create,
    "GET list-canned-policies": policies.list_all,
    "GET info-canned-policy": policies.info,
    "DELETE remove-canned-policy": policies.remove,
    "POST idp/builtin/policy/attach": policies.attach,
    "POST idp/builtin/policy/detach": policies.detach,
    "GET idp/builtin/policy-entities": policies.entities,
    "PUT set-user-or-group-policy": policies.replace,
    "PUT add-service-account": keys.add,
    "POST update-service-account": keys.update,
    "DELETE delete-service-account": keys.remove,
    "GET info-service-account": keys.info,
    "GET info-access-key": keys.info,
    "GET list-service-accounts": keys.list_of_user,
    "GET list-access-keys-bulk": keys.list_of_users,
}
FOR_USERS = (keys.add, keys.update, keys.remove, keys.info, keys.list_of_user, keys.list_of_users)
SUPPORTED = "it has `mc admin info`, `user`, `group`, `policy` and `accesskey`, and `mc quota`; `dfs` has the rest"
ADMIN_PATH = re.compile(r"/minio/(admin|kms)/v\d+/")


async def respond(services: Services, request: Request) -> Response:
    request.exchange.operation = "MinioAdmin"
    try:
        call = await _admit(services, request)
        response = await _function(request)(call)
    except (S3Error, DFSError) as cause:
        error = _translate(cause)
        request.exchange.error = error.code
        return plain({"Code": error.code, "Message": str(error), "Resource": request.path}, error.status)
    if request.method != "GET":  # an access key may have another secret now
        services.forget_signing_keys()
        services.ledger.changes.add(1)
    return response


async def _admit(services: Services, request: Request) -> AdminCall:
    """Authenticate an admin call, check the caller's right, and read its body.  A presigned link is refused: an
    application may sign links for any name that its users choose.
    """
    is_link = not {"X-Amz-Algorithm", "X-Amz-Signature", "Signature"}.isdisjoint(request.query)
    if is_link or not request.headers.get("authorization") or is_in_header(request):  # Version 2 signs no parameters
        raise S3Error("AccessDenied", "admin calls must be signed in their headers by Version 4")
    sender = await sender_of(services, request, request.exchange.operation, "")
    request.share.trust()

    payload = Payload(request, sender.signature, sender.signing_key, services.runtime.threads, None)
    fs = (await services.client()).acting_as(sender.access_key, facts_of(request, sender.written))
    user = (await fs.users.whoami()).user
    if not user.admin and CALLS.get(_route(request)) not in FOR_USERS:
        raise S3Error("AccessDenied", "admin calls need the keys of an admin, and a gateway that runs as an admin")

    body = await payload.read(MAX_BODY, S3Error("EntityTooLarge", f"an admin call may have at most {MAX_BODY} bytes"))
    return AdminCall(services, request, fs, user.name, sender.signature.access_key, body, user.admin)


def _route(request: Request) -> str:
    return f"{request.method} {request.path.removeprefix(PREFIX)}"


def _function(request: Request) -> Callable[[AdminCall], Awaitable[Response]]:
    if (route := _route(request)) in CALLS:
        return CALLS[route]
    if request.path.startswith("/minio/admin/") and not request.path.startswith(PREFIX):
        raise AdminError(426, "XMinioAdminVersionMismatch", "dfs has version 3 of MinIO's admin API")
    raise S3Error("NotImplemented", f"dfs does not support the admin call {route[:100]}; {SUPPORTED}")


def _translate(error: S3Error | DFSError) -> S3Error:
    if isinstance(error, BadRequest | FileExists):
        code = "XMinioMalformedIAMPolicy" if isinstance(error, BadPolicy) else "XMinioAdminInvalidArgument"
        return S3Error(code, f"{error.message}; {error.hint}" if error.hint else error.message)
    return translate(error)
