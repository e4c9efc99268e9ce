s3() { s5cmd --endpoint-url "$AWS_ENDPOINT_URL" --retry-count 0 "$@"; }
s3 mb "s3://$BUCKET"
s3 cp --part-size 5 tree/ "s3://$BUCKET/one/"
s3 mv "s3://$BUCKET/one/*" "s3://$BUCKET/two/"
s3 sync "s3://$BUCKET/two/*" back/
diff -r tree back
s3 cat "s3://$BUCKET/two/large" | cmp - tree/large
s3 rm "s3://$BUCKET/*"
s3 rb "s3://$BUCKET"
