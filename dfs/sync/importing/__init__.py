"""`dfs import`: brings buckets and users from another S3 service."""
