export MC_UPDATE=off MINIO_UPDATE=off
export MC_HOST_dfs="${AWS_ENDPOINT_URL/:\/\//://$AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY@}"
mkdir -p ~/.mc/certs/CAs
cp "$SSL_CERT_FILE" ~/.mc/certs/CAs/
guest() { curl -s --cacert "$SSL_CERT_FILE" -o body -w '%{http_code}' "$AWS_ENDPOINT_URL/$BUCKET/$1" "${@:2}"; }
mc mb "dfs/$BUCKET"
mc mirror tree "dfs/$BUCKET"
test "$(guest deep/er/100%25.bin)" = 403
mc watch --json "dfs/$BUCKET" > heard & watcher=$!
for _ in $(seq 100); do mc cp -q tree/empty "dfs/$BUCKET/watched"; if grep -q /watched heard; then break; fi; done
kill $watcher
grep 'watched.*s3:ObjectCreated:Put' heard
mc anonymous set download "dfs/$BUCKET/deep"
mc anonymous get "dfs/$BUCKET/deep" | grep download
test "$(guest deep/er/100%25.bin)" = 200
cmp body tree/deep/er/100%.bin
test "$(guest large)" = 403
test "$(guest '')" = 403
test "$(guest 'deep/er/100%25.bin?versionId=1')" = 403
test "$(guest deep/new -T tree/empty)" = 403
test "$(guest deep/er/100%25.bin -X DELETE)" = 403
mc anonymous set public "dfs/$BUCKET/open"
test "$(guest open/new -T tree/large)" = 200
mc anonymous set none "dfs/$BUCKET/deep"
test "$(guest deep/er/100%25.bin)$(guest open/new)" = 403200
mc rb --force "dfs/$BUCKET"

locked="dfs/$BUCKET-locked"
mc mb --with-lock "$locked"
mc retention set --default governance 1d "$locked"
mc retention info --default "$locked" | grep GOVERNANCE
mc cp tree/large "$locked/file"
version=$(mc stat --json "$locked/file" | "$PYTHON" -c 'import json; print(json.loads(input())["versionID"])')
if mc rm --version-id "$version" "$locked/file"; then exit 1; fi
mc retention set --bypass compliance 2d "$locked/file"
mc retention info "$locked/file" | grep COMPLIANCE
if mc rm --bypass --version-id "$version" "$locked/file"; then exit 1; fi
mc legalhold set "$locked/file"
mc legalhold info "$locked/file" | grep ON
mc rm "$locked/file"
test "$(mc ls --versions "$locked" | wc -l)" = 2
mc undo "$locked/file"
mc cat "$locked/file" | cmp - tree/large
mc ilm rule add --noncurrent-expire-days 30 --expire-delete-marker "$locked"
mc ilm rule export "$locked" | grep '"NoncurrentDays":30'
mc ilm rule add --expire-days 7 --tags 'kind=draft&team=web' --size-gt 1KiB "$locked"
mc ilm rule export "$locked" | grep '"Value":"draft".*"ObjectSizeGreaterThan":1024'
