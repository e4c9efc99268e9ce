"""DuckDB with httpfs: partitioned Parquet, written and read by a glob."""

import os
from pathlib import Path

import duckdb
import duckdb_extension_httpfs
import s3fs

url, bucket = os.environ["AWS_ENDPOINT_URL"], os.environ["BUCKET"]
s3fs.S3FileSystem(endpoint_url=url).mkdir(bucket)
database = duckdb.connect(config={"autoinstall_known_extensions": False})
database.load_extension(str(next(Path(duckdb_extension_httpfs.__file__).parent.rglob("httpfs.duckdb_extension"))))
database.sql(f"""
    SET ca_cert_file = '{os.environ["SSL_CERT_FILE"]}';
    CREATE SECRET (
        TYPE s3, ENDPOINT '{url.partition("//")[2]}', URL_STYLE 'path', USE_SSL {url.startswith("https")},
        KEY_ID '{os.environ["AWS_ACCESS_KEY_ID"]}', SECRET '{os.environ["AWS_SECRET_ACCESS_KEY"]}',
        REGION '{os.environ["AWS_REGION"]}'
    );
    COPY (SELECT range AS n, n % 3 AS rest FROM range(300000))
    TO 's3://{bucket}/a set' (FORMAT parquet, PARTITION_BY rest)
""")
found = database.sql(f"SELECT sum(n) FROM 's3://{bucket}/a set/*/*.parquet' WHERE rest = 1").fetchone()
assert found == (sum(range(1, 300_000, 3)),)
