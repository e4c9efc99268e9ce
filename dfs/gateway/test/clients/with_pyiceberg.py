"""A table is written and read with temporary keys that reach only its prefix, as a catalog hands them out."""

import json
import os
from unittest import TestCase

import boto3
import pyarrow
from pyiceberg.catalog.sql import SqlCatalog

bucket = os.environ["BUCKET"]
s3, arn = boto3.client("s3"), f"arn:aws:s3:::{bucket}"
s3.create_bucket(Bucket=bucket)
s3.put_object(Bucket=bucket, Key="shop/wages/data", Body=b"of another table")
statements = [
    {
        "Action": ["s3:GetObject", "s3:GetObjectVersion", "s3:PutObject", "s3:DeleteObject"],
        "Resource": f"{arn}/shop/sales/*",
    },
    {"Action": "s3:ListBucket", "Resource": arn, "Condition": {"StringLike": {"s3:prefix": "shop/sales/*"}}},
    {"Action": "s3:GetBucketLocation", "Resource": arn},
]
policy = json.dumps({"Version": "2012-10-17", "Statement": [each | {"Effect": "Allow"} for each in statements]})
role = boto3.client("sts").assume_role(RoleArn="arn:aws:iam::0:role/any", RoleSessionName="sales", Policy=policy)
settings = {
    "s3.endpoint": os.environ["AWS_ENDPOINT_URL"],
    "s3.region": os.environ["AWS_REGION"],
    "s3.access-key-id": role["Credentials"]["AccessKeyId"],
    "s3.secret-access-key": role["Credentials"]["SecretAccessKey"],
    "s3.session-token": role["Credentials"]["SessionToken"],
}
catalog = SqlCatalog("lake", uri="sqlite:///catalog.db", warehouse=f"s3://{bucket}", **settings)
catalog.create_namespace("shop")
rows = pyarrow.table({"day": range(1000)})
table = catalog.create_table("shop.sales", rows.schema, f"s3://{bucket}/shop/sales")
table.append(rows)
table.delete("day >= 10")
assert catalog.load_table("shop.sales").scan().to_arrow() == rows[:10]

refused = TestCase().assertRaisesRegex
refused(OSError, "(?i)access.denied", table.io.new_input(f"s3://{bucket}/shop/wages/data").open)
refused(OSError, "(?i)access.denied", catalog.create_table, "shop.wages", rows.schema, f"s3://{bucket}/shop/wages")
