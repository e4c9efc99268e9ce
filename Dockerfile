# `dfs serve` in a container, with S3 and the web console on port 9000. See doc/install.md.
FROM python:3.11-slim-bookworm AS build
RUN apt-get update && apt-get install -y --no-install-recommends gcc libc6-dev libdb5.3-dev
COPY . /src
RUN python3 -m venv /opt/dfs && /opt/dfs/bin/pip install --no-cache-dir "/src[berkeleydb,s3]"

FROM python:3.11-slim-bookworm
# curl, wget and `mc ready local` are the health checks of compose files that were written for MinIO.
RUN apt-get update && apt-get install -y --no-install-recommends libdb5.3 tini curl wget && rm -rf /var/lib/apt/lists/*
COPY tools/container-mc.sh /usr/local/bin/mc
RUN useradd --system --uid 900 --create-home --home-dir /var/lib/dfs dfs
# Such files mount their volumes here. A new volume gets the owner of its mount point.
RUN install -d -o dfs -g dfs /data /data1 /data2 /data3 /data4 /bitnami/minio/data
COPY --from=build /opt/dfs /opt/dfs
ENV PATH=/opt/dfs/bin:$PATH
# Twisted writes its list of plugins once, which the user dfs could not.
RUN twistd --help > /dev/null
USER dfs
WORKDIR /var/lib/dfs
VOLUME /var/lib/dfs
EXPOSE 9000 9443
ENTRYPOINT ["tini", "--"]
# A volume of an earlier version holds a local cluster, which goes on as that.
CMD ["sh", "-c", "test -e dfs-cluster/cluster.toml && exec dfs cluster run --gateway ${DFS_GATEWAY:-0.0.0.0:9000}; exec dfs serve data"]
