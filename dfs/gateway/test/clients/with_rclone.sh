export RCLONE_RETRIES=1 RCLONE_LOW_LEVEL_RETRIES=1 RCLONE_S3_UPLOAD_CUTOFF=8M
rclone sync tree "dfs:$BUCKET/one"
rclone sync -v tree "dfs:$BUCKET/one" 2> second
grep "nothing to transfer" second
touch -d 2020-02-02 tree/large tree/empty
rclone sync -v tree "dfs:$BUCKET/one" 2> third
test "$(grep -c "Updated modification time" third)" = 2
rclone move "dfs:$BUCKET/one" "dfs:$BUCKET/two"
rclone check tree "dfs:$BUCKET/two"
rclone sync "dfs:$BUCKET/two" back
diff -r tree back
test "$(date -r back/large +%F)" = 2020-02-02
rclone purge "dfs:$BUCKET"

rclone mkdir "dfs:$BUCKET"
rclone backend versioning "dfs:$BUCKET" Enabled
rclone sync tree "dfs:$BUCKET"
before=$(date -u +%FT%T.%NZ)
echo wrecked > back/large
rm -r back/deep
touch back/new
rclone sync back "dfs:$BUCKET"
rclone copy --s3-version-at "$before" "dfs:$BUCKET" past
diff -r tree past
rclone purge "dfs:$BUCKET"
