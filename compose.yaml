# Runs `dfs serve` in a container. No image is published, so this builds one from the checkout. See doc/start.md.
#
# docker compose up -d --wait
# alias dfs='docker compose exec -T dfs dfs'
# dfs login --s3    prints the endpoint and the keys for S3 clients
# dfs console       prints a link that opens the web console
services:
  dfs:
    build: .
    hostname: dfs
    # For disks of your own, mount each below and name them. Keep `data`, which has the files so far:
    # command: dfs serve data /disk1 /disk2 /disk3
    # For the metadata on an SSD, mount that too, and add to the command: --metadata /ssd
    ports:
      - "127.0.0.1:9000:9000"  # plain HTTP; "9000:9000" serves other machines too
    volumes:
      - data:/var/lib/dfs
    read_only: true
    restart: unless-stopped
    stop_grace_period: 70s
volumes:
  data:
