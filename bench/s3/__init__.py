"""The S3 gateway, judged by other people's programs.

clients   ordinary work with real clients, over HTTP and HTTPS
ceph      the part of ceph/s3-tests that ceph.txt names
speed     beside the S3 gateway of SeaweedFS; the gateway's memory
minio     `dfs serve` beside MinIO; sides starts the two
large     long objects in a coded bucket: pieces, CPU time and memory
sequences seeded calls to `dfs serve` and to MinIO, compared with a model
move      `dfs sync` from MinIO, beside rclone
setup     what they share: the clients' installation, a cluster with a gateway
"""
