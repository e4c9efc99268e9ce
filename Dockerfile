# `dfs serve` in a container, with S3 and the web console on port 9000. See doc/install.md.
FROM python:3.11-slim-bookworm AS build
RUN apt-get update && apt-get install -y --no-install-recommends gcc libc6-dev libdb5.3-dev
COPY . /src
RUN python3 -m venv /opt/dfs && /opt/dfs/bin/pip install --no-cache-dir "/src[berkeleydb,s3]"

FROM python:3.11-slim-bookworm
RUN apt-get update && apt-get install -y --no-install-recommends libdb5.3 tini && rm -rf /var/lib/apt/lists/*
RUN useradd --system --uid 900 --create-home --home-dir /var/lib/dfs dfs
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
