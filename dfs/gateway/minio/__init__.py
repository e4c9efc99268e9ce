"""MinIO's admin API, as far as `mc` needs it for users, policies, keys and quotas (doc/from-minio.md).

api       the table of calls; authenticates an admin and answers errors
call      one request, as a call sees it
sealing   the encryption of bodies
metrics   the page for Prometheus
users, groups, policies, keys, cluster
          the handlers
"""
