#!/bin/sh
# `mc` in the container image. MinIO's compose files have `mc ready local` as their health check.
if [ "$*" != "ready local" ]; then
    echo "this image answers only \`mc ready local\`; \`dfs manual containers\` shows how to make buckets and users without mc" >&2
    exit 2
fi
door=${DFS_GATEWAY:-9000}
[ -s /dev/shm/dfs-gateway ] && read -r door < /dev/shm/dfs-gateway  # see container.py
case $door in
    *:*) ;;
    *) door=${DFS_ADDRESS:-127.0.0.1}:$door ;;
esac
exec curl --fail --silent --show-error --noproxy '*' --max-time 10 "http://$door/health"
