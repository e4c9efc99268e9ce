"""pandas: CSV and Parquet at s3:// addresses."""

import os

import pandas as pd
import s3fs

options, url = {"endpoint_url": os.environ["AWS_ENDPOINT_URL"]}, f"s3://{os.environ['BUCKET']}"
s3fs.S3FileSystem(**options).mkdir(url)
frame = pd.DataFrame({"n": range(50_000), "half": [n / 2 for n in range(50_000)]})
frame.to_csv(f"{url}/frame.csv.gz", index=False, storage_options=options)
assert pd.read_csv(f"{url}/frame.csv.gz", storage_options=options).equals(frame)
frame.to_parquet(f"{url}/frame.parquet", storage_options=options)
assert pd.read_parquet(f"{url}/frame.parquet", columns=["n"], storage_options=options).equals(frame[["n"]])
