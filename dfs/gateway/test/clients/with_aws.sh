s3() { aws --endpoint-url "$AWS_ENDPOINT_URL" s3 "$@"; }
s3 mb "s3://$BUCKET"
s3 sync tree "s3://$BUCKET/one"
s3 sync tree "s3://$BUCKET/one" > second
test ! -s second
s3 mv --recursive "s3://$BUCKET/one" "s3://$BUCKET/two"
s3 sync "s3://$BUCKET/two" back
diff -r tree back
s3 rb --force "s3://$BUCKET"
