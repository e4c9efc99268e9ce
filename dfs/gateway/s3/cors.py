"""CORS: which web pages may use a bucket.  The rules are those of dfs.client.s3_formats.cors."""

from dfs.client.s3_formats.cors import ELEMENTS, CorsRule, cors_of, with_cors
from dfs.client.s3_formats.s3_metadata import header_value
from dfs.gateway.http import Request, Response
from dfs.gateway.s3.call import Bucket, Call
from dfs.gateway.s3.documents import answer
from dfs.gateway.s3.errors import S3Error, number


async def get(call: Call) -> Response:
    if not (rules := cors_of((await call.own_bucket()).properties)):
        raise S3Error("NoSuchCORSConfiguration", "the bucket has no CORS rules")
    return answer("CORSConfiguration", {"CORSRule": [rule.elements() for rule in rules]})


async def put(call: Call) -> Response:
    document = await call.document()
    for age in document.iter("MaxAgeSeconds"):
        number(age.text, "MaxAgeSeconds")
    rules = [
        CorsRule.from_elements({tag: [(each.text or "").strip() for each in rule.findall(tag)] for tag in ELEMENTS})
        for rule in document.findall("CORSRule")
    ]
    if not rules:
        raise S3Error("MalformedXML", "give at least one CORSRule")
    await call.change_properties(lambda former: with_cors(former, rules))
    return Response()


async def delete(call: Call) -> Response:
    await call.change_properties(lambda former: with_cors(former, ()))
    return Response(204)


def headers_for(request: Request, bucket: Bucket) -> dict[str, str]:
    """The CORS headers from the first rule that allows a request with an Origin.  Empty if no rule does."""
    origin = request.headers["origin"]
    method = request.headers.get("access-control-request-method", request.method)
    wanted = request.headers.get("access-control-request-headers", "").replace(",", " ").split()
    for rule in cors_of(bucket.properties):
        if rule.allows(origin, method, wanted):
            headers = {
                "Access-Control-Allow-Origin": "*" if "*" in rule.origins else origin,
                "Access-Control-Allow-Credentials": "" if "*" in rule.origins else "true",
                "Access-Control-Allow-Methods": method,
                "Access-Control-Allow-Headers": ", ".join(wanted),
                "Access-Control-Expose-Headers": ", ".join(dict.fromkeys(["ETag", *rule.exposed])),
                "Access-Control-Max-Age": "" if rule.max_age is None else str(rule.max_age),
            }
            return {name: header_value(value) for name, value in headers.items() if value}
    return {}


def preflight(request: Request, allowed: bool) -> Response:
    """The answer to OPTIONS, which browsers send unsigned."""
    if "origin" not in request.headers or "access-control-request-method" not in request.headers:
        raise S3Error("BadRequest", "OPTIONS needs the headers Origin and Access-Control-Request-Method")
    if not allowed:
        raise S3Error("AccessForbidden", "no CORS rule of the bucket allows this request")
    return Response()
