export RESTIC_REPOSITORY="s3:$AWS_ENDPOINT_URL/$BUCKET" RESTIC_PASSWORD=test
restic init
restic backup tree
echo more >> tree/large
restic backup tree
restic forget --keep-last 1 --prune
restic check --read-data
restic restore latest --target back
diff -r tree back/tree
