"$PYTHON" -c "import boto3; boto3.client('s3', endpoint_url='$AWS_ENDPOINT_URL').create_bucket(Bucket='$BUCKET')"
# -unsigned: conda-forge builds httpfs itself, so it lacks DuckDB's signature.
duckdb -unsigned -bail -csv > found <<END
SET autoinstall_known_extensions = false;
LOAD httpfs;
SET ca_cert_file = '$SSL_CERT_FILE';
CREATE SECRET (
    TYPE s3, ENDPOINT '${AWS_ENDPOINT_URL#*//}', URL_STYLE 'path',
    USE_SSL $([[ $AWS_ENDPOINT_URL = https* ]] && echo true || echo false),
    KEY_ID '$AWS_ACCESS_KEY_ID', SECRET '$AWS_SECRET_ACCESS_KEY', REGION '$AWS_REGION'
);
COPY (SELECT range AS n, n % 3 AS rest FROM range(300000)) TO 's3://$BUCKET/a set' (FORMAT parquet, PARTITION_BY rest);
SELECT sum(n) FROM 's3://$BUCKET/a set/*/*.parquet' WHERE rest = 1;
END
grep -w 14999950000 found
