"""The S3 API over dfs.client: the object ``k`` of the bucket ``b`` is the file ``b/k`` (doc/s3.md).

operations   the table of operations, each with its handler and its action
api          authenticates a request and calls its operation
buckets, listing, objects, deletes, multipart, versions, locks, lifecycle, tags, cors, public, website, events
             the handlers
call         one authenticated request, as an operation sees it
encryption   SSE-S3, while all disks are encrypted
headers      which headers are refused, because no operation would obey them
payload      a request's body: ``aws-chunked``, and every check of its bytes
ids          the ids of uploads and the continuation tokens, as text
conditions   If-Match and the like, and ranges
auth/        who sent a request
forms/       uploads by a browser's form
checksums    the CRCs and hashes that clients send beside MD5
documents    reads and writes XML
errors       the error codes of S3, and which errors of the cluster they stand for
"""
