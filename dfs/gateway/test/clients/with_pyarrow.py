"""pyarrow with its own S3 client: a partitioned data set, a large stream, folders."""

import os
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
from pyarrow.fs import FileSelector, S3FileSystem

bucket = os.environ["BUCKET"]
fs = S3FileSystem(
    endpoint_override=os.environ["AWS_ENDPOINT_URL"],
    region=os.environ["AWS_REGION"],
    access_key=os.environ["AWS_ACCESS_KEY_ID"],
    secret_key=os.environ["AWS_SECRET_ACCESS_KEY"],
    allow_bucket_creation=True,
)
fs.create_dir(f"{bucket}/set")
table = pa.table({"n": range(30_000), "rest": [n % 3 for n in range(30_000)]})
pq.write_to_dataset(table, f"{bucket}/set", partition_cols=["rest"], filesystem=fs)
found = pq.read_table(f"{bucket}/set", filters=[("rest", "=", 1)], filesystem=fs)
assert sorted(found["n"].to_pylist()) == list(range(1, 30_000, 3))
with fs.open_output_stream(f"{bucket}/large") as stream:
    stream.write(Path("tree/large").read_bytes())
fs.move(f"{bucket}/large", f"{bucket}/moved")
assert fs.open_input_file(f"{bucket}/moved").read() == Path("tree/large").read_bytes()
fs.delete_dir(f"{bucket}/set")
assert [each.base_name for each in fs.get_file_info(FileSelector(bucket))] == ["moved"]
