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
