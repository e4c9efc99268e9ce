# `dfs serve` in a container, with S3 and the web console on port 9000. See doc/containers.md.
ARG BASE=python:3.15-slim-bookworm

FROM $BASE AS build
RUN apt-get update && apt-get install -y --no-install-recommends gcc libc6-dev libdb5.3-dev
COPY pyproject.toml README.md CHANGELOG.md LICENSE /src/
COPY doc /src/doc
COPY twisted /src/twisted
COPY dfs /src/dfs
# `make release` gives the versions of the libraries that were tested, as NAME==VERSION with spaces between them.
ARG VERSIONS=
# Twisted writes its list of plugins at its first run, which a read-only root would not allow.
RUN printf '%s\n' $VERSIONS > /src/versions.txt && python3 -m venv /opt/dfs \
    && /opt/dfs/bin/pip install --no-cache-dir --constraint /src/versions.txt "/src[berkeleydb,s3]" \
    && /opt/dfs/bin/twistd --help > /dev/null

FROM $BASE
# curl, wget and `mc ready local` are the health checks of compose files that were written for MinIO.
# Such files mount their volumes at these folders. A new volume gets the mode of its mount point, so any --user can write it.
RUN apt-get update && apt-get install -y --no-install-recommends libdb5.3 tini curl wget && rm -rf /var/lib/apt/lists/* \
    && useradd --system --uid 900 --home-dir /var/lib/dfs dfs \
    && install -d -o dfs -g dfs -m 1777 /var/lib/dfs /data /data1 /data2 /data3 /data4 /export /bitnami/minio/data
COPY --from=build /opt/dfs /opt/dfs
COPY tools/container-mc.sh /opt/container/mc
COPY tools/container.py /opt/container/dfs
RUN ln -s dfs /opt/container/entry && ln -s dfs /opt/container/minio \
    && ln -s /opt/container/dfs /usr/bin/minio && ln -s /opt/container/dfs /usr/bin/docker-entrypoint.sh
ENV PATH=/opt/container:/opt/dfs/bin:$PATH HOME=/var/lib/dfs DFS_CONTAINER=1
WORKDIR /var/lib/dfs
VOLUME /var/lib/dfs
EXPOSE 9000 9443
# A degraded cluster still serves, and passes.
HEALTHCHECK --interval=10s --timeout=15s --start-period=5m CMD ["mc", "ready", "local"]
# There is no USER, because `dfs` becomes the owner of its volumes.
ENTRYPOINT ["tini", "--", "entry"]
