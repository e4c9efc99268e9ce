#!/bin/sh
# The entry point of the container image. It takes a whole command, or just the flags of `dfs serve`.
[ "$*" = "dfs serve data" ] && set --
case ${1:--} in
    serve | server | --version) exec dfs "$@" ;;
    -*) ;;
    *) exec "$@" ;;
esac
# A volume of the first image holds a local cluster, which goes on as that.
[ -e dfs-cluster/cluster.toml ] && exec dfs cluster run --gateway "${DFS_GATEWAY:-0.0.0.0:9000}" "$@"
[ $# = 0 ] && set -- data
exec dfs serve "$@"
