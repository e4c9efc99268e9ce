"""The gateway serves a cluster over HTTP: S3 and the web console.  It is stateless, so any number can run side by side.

tap              ``twistd dfs-s3``: options, and the checks before the start
server           listens, and passes each request to S3 or to the console
services         the configuration and the client of the cluster, which all parts share
s3/              the S3 API
minio/           MinIO's admin API, for `mc`
sso/             STS, and single sign-on with OpenID Connect
console/         the web console and the metrics
notify/          notifications of problems, by webhook or command
spread/          load balancing over further processes, for a busy gateway of `dfs serve`
probes           health checks: /health
origin           the address and the scheme of a client, also behind a reverse proxy
unknown_proxies  the proxies that --trusted-proxy does not name, for status
facts            the facts of a request that policies and the audit log need
refusals         wrong secrets: their lines in the audit log, and their rate limit
http             an HTTP/1.1 server that streams both ways, with backpressure
wire             parses requests and frames responses
memory           one bound on the memory of all connections
bodies           receives a body, in memory or in the spool
spool            temporary files for slow uploads
upload_waits     whether uploads wait for memory and why, for status
certificate      the TLS certificate for HTTPS
"""
