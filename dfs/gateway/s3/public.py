"""The S3 handlers for bucket policies, ACLs and the public access block.  They only store rules for guests; the cluster
checks those on each request.
"""

from xml.etree.ElementTree import Element

from dfs.client.iam.public import BLOCKS, exact_public, render_policy
from dfs.client.s3_formats.s3_metadata import OWNERSHIP
from dfs.gateway.http import Response
from dfs.gateway.s3.call import Call
from dfs.gateway.s3.documents import OWNER, Markup, answer, element
from dfs.gateway.s3.errors import S3Error
from dfs.gateway.s3.headers import NO_ACLS
from dfs.protocol.messages import Action, Right
from dfs.protocol.messages.permits import ALL_ACTIONS
from dfs.protocol.messages.public import MAX_POLICY, PublicBlock, PublicPolicy

ALL_USERS = "http://acs.amazonaws.com/groups/global/AllUsers"
PERMISSIONS = {"READ": Right.LIST.value, "WRITE": (Right.WRITE | Right.DELETE).value}
"""What they mean on a bucket, as in S3.  Neither lets anyone read an object."""

CANNED = {
    **dict.fromkeys(("private", "bucket-owner-read", "bucket-owner-full-control"), 0),
    "public-read": PERMISSIONS["READ"],
    "public-read-write": PERMISSIONS["READ"] | PERMISSIONS["WRITE"],
}
NO_ACL = "BucketOwnerEnforced"
OWNERSHIPS = (NO_ACL, "BucketOwnerPreferred", "ObjectWriter")  # objects have no owner, so the others mean the same
_GRANTEE = 'Grantee xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="{}"'


async def get_policy(call: Call) -> Response:
    """Answer GetBucketPolicy with the text that was put, or with one made from the rules that `dfs public` has set."""
    policy = (await call.own_bucket()).settings.public.policy
    if policy == PublicPolicy():
        raise S3Error("NoSuchBucketPolicy", "the bucket has no policy")
    text = render_policy(policy, call.bucket)
    return Response(200, {"Content-Type": "application/json"}, text.encode())


async def put_policy(call: Call) -> Response:
    await call.own_bucket()
    await call.require()
    too_large = S3Error("PolicyTooLarge", f"a policy may have at most {MAX_POLICY} bytes")
    text = await call.payload().read(MAX_POLICY, too_large)
    await _change(call, policy=exact_public(text, call.bucket))
    return Response(204)


async def delete_policy(call: Call) -> Response:
    await call.own_bucket()
    await _change(call, policy=PublicPolicy())
    return Response(204)


async def get_policy_status(call: Call) -> Response:
    return answer("PolicyStatus", {"IsPublic": bool((await call.own_bucket()).settings.public.rules(call.folder))})


async def get_block(call: Call) -> Response:
    if not (block := (await call.own_bucket()).settings.public.block):
        raise S3Error("NoSuchPublicAccessBlockConfiguration", "the bucket has no public access block")
    return answer("PublicAccessBlockConfiguration", {name: bool(block & flag) for name, flag in BLOCKS.items()})


async def put_block(call: Call) -> Response:
    await call.own_bucket()
    given = {each.tag: (each.text or "").strip().lower() for each in await call.document()}
    if not given.keys() <= BLOCKS.keys() or not {*given.values()} <= {"true", "false"}:
        raise S3Error("MalformedXML", f"give true or false for {', '.join(BLOCKS)}")
    await _set_block(call, PublicBlock.IS_SET + sum(BLOCKS[name] for name in given if given[name] == "true"))
    return Response()


async def delete_block(call: Call) -> Response:
    if (await call.own_bucket()).settings.public.block:
        await _set_block(call, 0)
    return Response(204)


async def _set_block(call: Call, block: int) -> None:
    await call.fs.users.set_public_block(call.folder, block)
    call.buckets.forget(call.bucket)


async def get_ownership(call: Call) -> Response:
    if not (ownership := (await call.own_bucket()).properties.get(OWNERSHIP)):
        raise S3Error("OwnershipControlsNotFoundError", "the bucket has no ownership controls")
    return answer("OwnershipControls", {"Rule": {"ObjectOwnership": ownership}})


async def put_ownership(call: Call) -> Response:
    acl = await _acl(call)
    ownership = (await call.document(also=Action.CREATE_BUCKET.value)).findtext("Rule/ObjectOwnership")
    if ownership not in OWNERSHIPS:
        raise S3Error("MalformedXML", f"ObjectOwnership must be one of {', '.join(OWNERSHIPS)}")
    if acl and ownership == NO_ACL:
        raise S3Error("InvalidBucketAclWithObjectOwnership", "the bucket has a public ACL; make that private first")
    await call.change_properties(lambda former: former.changed({OWNERSHIP: ownership}))
    return Response()


def ownership_of_new_bucket(call: Call, acl: int | None) -> str | None:
    """The ownership that x-amz-object-ownership asks for, None without that header.  Raises S3Error."""
    ownership = call.headers.get("x-amz-object-ownership") or None
    if ownership not in (None, *OWNERSHIPS):
        raise S3Error("InvalidArgument", f"x-amz-object-ownership must be one of {', '.join(OWNERSHIPS)}")
    if acl and ownership == NO_ACL:
        raise S3Error("InvalidBucketAclWithObjectOwnership", f"a bucket with {NO_ACL} has no public ACL; use a policy")
    return ownership


async def delete_ownership(call: Call) -> Response:
    await call.change_properties(lambda former: former.changed({OWNERSHIP: None}))
    return Response(204)


async def _change(call: Call, policy: PublicPolicy | None = None, acl: int | None = None) -> None:
    await call.fs.users.set_public_policy(call.folder, policy, acl)
    call.buckets.forget(call.bucket)


async def _acl(call: Call) -> int:
    """The rights of guests that the ACL of the bucket or the object gives."""
    if call.key:
        await call.viewed_file()
        return 0
    return (await call.own_bucket()).settings.public.acl


async def get_acl(call: Call) -> Response:
    acl = await _acl(call)
    everyone = Markup(element(_GRANTEE.format("Group"), {"URI": ALL_USERS}))
    grants = [Markup(everyone + element("Permission", name)) for name, rights in PERMISSIONS.items() if acl & rights]
    grants.append(Markup(element(_GRANTEE.format("CanonicalUser"), OWNER) + element("Permission", "FULL_CONTROL")))
    return answer("AccessControlPolicy", {"Owner": OWNER, "AccessControlList": {"Grant": grants}})


async def put_acl(call: Call) -> Response:
    """Set an ACL.  This needs the right to manage only if it changes something."""
    present = await _acl(call)
    document = await call.document(also=ALL_ACTIONS)
    wanted = canned_acl(call)
    if wanted is None:
        wanted = _granted(document)
    elif len(document):
        raise S3Error("InvalidRequest", "give x-amz-acl or a document of grants, not both")
    if wanted != present:
        if call.key:
            raise S3Error("NotImplemented", NO_ACLS)
        if wanted and (await call.own_bucket()).properties.get(OWNERSHIP) == NO_ACL:
            raise S3Error("AccessControlListNotSupported", f"the bucket's ownership is {NO_ACL}; use a policy")
        await _change(call, acl=wanted)
    return Response()


def canned_acl(call: Call) -> int | None:
    """The rights of guests that x-amz-acl asks for, None without that header.  Raises S3Error."""
    name = call.headers.get("x-amz-acl")
    if name and name not in CANNED:
        raise S3Error("NotImplemented", f"dfs does not support the ACL {name}; give users rights with `dfs user`")
    return CANNED[name] if name else None


def _granted(document: Element) -> int:
    if not (grants := list(document.iter("Grant"))):
        raise S3Error("MalformedACLError", "give x-amz-acl, or a document with at least one Grant")
    rights = 0
    for grant in grants:
        permission = grant.findtext("Permission", "")
        if grant.findtext("Grantee/URI") == ALL_USERS and permission in PERMISSIONS:
            rights |= PERMISSIONS[permission]
        elif grant.findtext("Grantee/ID") != OWNER["ID"]:
            raise S3Error(
                "NotImplemented", "an ACL can grant only READ and WRITE, to AllUsers; use `dfs user` for others"
            )
    return rights
