cat > settings <<END
[default]
access_key = $AWS_ACCESS_KEY_ID
secret_key = $AWS_SECRET_ACCESS_KEY
host_base = ${AWS_ENDPOINT_URL#*//}
host_bucket = ${AWS_ENDPOINT_URL#*//}
bucket_location = $AWS_REGION
use_https = $([[ $AWS_ENDPOINT_URL = https* ]] && echo True || echo False)
ca_certs_file = $SSL_CERT_FILE
END
s3() { s3cmd -c settings "$@"; }
s3 mb "s3://$BUCKET"
s3 sync tree/ "s3://$BUCKET/one/"
s3 info "s3://$BUCKET" "s3://$BUCKET/one/large"
s3 mv --recursive "s3://$BUCKET/one/" "s3://$BUCKET/two/"
s3 sync "s3://$BUCKET/two/" back/
diff -r tree back
s3 expire "s3://$BUCKET" --expiry-days 30 --expiry-prefix logs/
s3 rb --recursive --force "s3://$BUCKET"
