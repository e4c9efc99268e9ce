"""The S3 gateway, tested by other people's programs and measured beside other servers.

ceph       the part of ceph/s3-tests that ceph.txt names
sequences  seeded calls to `dfs serve` and to MinIO, compared with a model
policies   random IAM policies at `dfs serve` and at MinIO
slow       what slow uploads cost other requests
setup      a cluster with a gateway for HTTP and HTTPS
compare    speed and memory beside MinIO, SeaweedFS and Garage
overview   the tables of transfers of doc/performance.md: compare in several setups
link       the link that compare emulates
programs   what compare has rclone, mc, restic and s5cmd upload
streams    the large objects that compare stores and reads
folders    what compare copies with `dfs put -r`, `dfs get -r` and mc
healing    the disk that compare replaces
load       the client of the benchmarks
"""
