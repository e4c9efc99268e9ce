"""The tags of objects and buckets."""

from xml.etree.ElementTree import Element

from dfs.client.s3_formats.s3_metadata import MAX_BUCKET_TAGS, MAX_TAGS, properties_of, tags_of, with_tags
from dfs.gateway.http import Response
from dfs.gateway.s3.call import Call
from dfs.gateway.s3.documents import answer
from dfs.gateway.s3.errors import S3Error
from dfs.gateway.s3.versions import id_header
from dfs.protocol.messages import Action


async def get(call: Call) -> Response:
    headers = {}
    if call.key:
        info = await call.viewed_file()
        tags = tags_of(properties_of(info))
        headers = id_header(info.version_id, call.version_id)
    elif not (tags := tags_of((await call.own_bucket()).properties)):
        raise S3Error("NoSuchTagSet", "the bucket has no tags")
    return answer("Tagging", {"TagSet": {"Tag": [{"Key": key, "Value": value} for key, value in tags]}}, headers)


def tags_in(document: Element) -> list[tuple[str, str]]:
    """The (key, value) pairs of a document's TagSet.  Raises S3Error."""
    if (given := document.find("TagSet")) is None:
        raise S3Error("MalformedXML", "the document has no TagSet")
    return [(tag.findtext("Key", ""), tag.findtext("Value", "")) for tag in given]


async def put(call: Call) -> Response:
    tags = tags_in(await call.document(also=Action.DELETE_TAGS.value if call.key else 0))
    limit = MAX_TAGS if call.key else MAX_BUCKET_TAGS
    version_id = await call.change_properties(lambda former: with_tags(former, tags, limit))
    return Response(200, id_header(version_id, call.version_id))


async def delete(call: Call) -> Response:
    version_id = await call.change_properties(lambda former: with_tags(former, ()))
    return Response(204, id_header(version_id, call.version_id))
