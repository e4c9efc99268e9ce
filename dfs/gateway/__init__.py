"""The gateway opens a cluster to HTTP.  It keeps no state, so any number can run side by side.

tap          ``twistd dfs-s3``: options, and the checks before the start
server       listens, and passes each request to S3 or to the console
s3/          the S3 API
minio/       MinIO's admin API, for `mc`
sso/         STS, and signing in with OpenID Connect
console/     the web console and the metrics
notify/      notifications of problems, by webhook or command
spread/      further processes for a busy gateway of `dfs serve`
origin       the address and the scheme of a client, also behind a proxy
facts        what policies and the audit log are told of a request
unknown_proxies  the proxies that --trusted-proxy does not name, for status
refusals     wrong secrets: told to the audit log, and slowed
probes       /health
services     what both are given: the configuration and a client of the cluster
http         HTTP/1.1 that streams both ways
wire         its bytes: parses requests, frames responses
memory       one bound on the memory of all connections
bodies       receives a body, in memory or in the spool
spool        temporary files for slow uploads
upload_waits  whether uploads wait for memory and why, for status
certificate  the certificate for HTTPS
"""
