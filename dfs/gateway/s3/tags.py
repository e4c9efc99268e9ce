"""The tags of objects and buckets."""

from __future__ import annotations

from xml.etree.ElementTree import Element

from dfs.gateway.http import Response
from dfs.gateway.s3.call import Call
from dfs.gateway.s3.documents import answer
from dfs.gateway.s3.errors import S3Error
from dfs.gateway.s3.metadata import MAX_TAGS, properties_of, tags_of, with_tags

MAX_BUCKET_TAGS = 50


async def get(call: Call) -> Response:
    if call.key:
        tags = tags_of(properties_of(await call.fs.stat(call.name)))
    elif not (tags := tags_of((await call.own_bucket()).properties)):
        raise S3Error("NoSuchTagSet", "the bucket has no tags")
    return answer("Tagging", {"TagSet": {"Tag": [{"Key": key, "Value": value} for key, value in tags]}})


def tags_in(document: Element) -> list[tuple[str, str]]:
    """Raises S3Error."""
    if (given := document.find("TagSet")) is None:
        raise S3Error("MalformedXML", "the document has no TagSet")
    return [(tag.findtext("Key", ""), tag.findtext("Value", "")) for tag in given]


async def put(call: Call) -> Response:
    tags = tags_in(await call.document())
    await call.change_properties(lambda former: with_tags(former, tags, MAX_TAGS if call.key else MAX_BUCKET_TAGS))
    return Response(200 if call.key else 204)


async def delete(call: Call) -> Response:
    await call.change_properties(lambda former: with_tags(former, ()))
    return Response(204)
