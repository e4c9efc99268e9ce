"""boto3: files in one piece and in parts, copies, pages of a listing, a link with default settings."""

import os
from pathlib import Path
from urllib.request import urlopen

import boto3

s3 = boto3.client("s3", endpoint_url=os.environ["AWS_ENDPOINT_URL"])
bucket = os.environ["BUCKET"]
names = sorted(str(path) for path in Path("tree").rglob("*") if path.is_file())
s3.create_bucket(Bucket=bucket)
for name in names:
    s3.upload_file(name, bucket, name)
    s3.copy({"Bucket": bucket, "Key": name}, bucket, "copy")
    s3.download_file(bucket, "copy", "back")
    link = s3.generate_presigned_url("get_object", {"Bucket": bucket, "Key": name})
    assert Path("back").read_bytes() == urlopen(link).read() == Path(name).read_bytes(), name
pages = s3.get_paginator("list_objects_v2").paginate(Bucket=bucket, PaginationConfig={"PageSize": 2})
assert list(pages.search("Contents[].Key")) == ["copy", *names]
s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": name} for name in ["copy", *names]]})
s3.delete_bucket(Bucket=bucket)
