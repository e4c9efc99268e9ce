"""s3fs: a tree there and back, a glob, an append, a range."""

import os
import subprocess
from pathlib import Path

import s3fs

fs, bucket = s3fs.S3FileSystem(endpoint_url=os.environ["AWS_ENDPOINT_URL"]), os.environ["BUCKET"]
fs.mkdir(bucket)
fs.put("tree", f"{bucket}/tree", recursive=True)
fs.get(f"{bucket}/tree", "back", recursive=True)
subprocess.run(["diff", "-r", "tree", "back"], check=True)
assert fs.glob(f"{bucket}/**/*.bin") == [f"{bucket}/tree/deep/er/100%.bin"]
with fs.open(f"{bucket}/tree/large", "ab") as file:
    file.write(b"more")
assert fs.cat_file(f"{bucket}/tree/large", start=-10) == Path("tree/large").read_bytes()[-6:] + b"more"
fs.rm(bucket, recursive=True)
assert bucket not in fs.ls("", refresh=True)
