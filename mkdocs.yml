# The manual as a site with search. `make docs` builds it in .build/site; `.venv/bin/mkdocs serve` shows it.
site_name: dfs
docs_dir: doc
site_dir: .build/site
use_directory_urls: false
exclude_docs: reference/dfs.1
hooks: [tools/site_hooks.py]
theme:
  name: mkdocs
  highlightjs: false  # the theme would fetch it from the network
validation:
  omitted_files: warn
  unrecognized_links: warn
  anchors: warn
not_in_nav: |
  adr/*
  internals/*
nav:
  - Guides:
      - index.md
      - tutorial.md
      - start.md
      - from-minio.md
      - keep-safe.md
      - something-is-wrong.md
      - grow.md
      - upgrades.md
  - Files:
      - s3.md
      - console.md
      - files.md
      - data.md
      - mount.md
      - drive.md
      - events.md
      - redundancy.md
      - history.md
      - backups.md
  - Running it:
      - dfs serve: serve.md
      - containers.md
      - proxy.md
      - security.md
      - monitoring.md
      - healing.md
      - recovery.md
      - configuration.md
      - by-hand.md
  - Reference:
      - consistency.md
      - limits.md
      - performance.md
      - reference/commands.md
      - reference/daemons.md
      - reference/python.md
      - reference/glossary.md
      - CHANGELOG.md
  - Internals:
      - internals/architecture.md
      - internals/reading-the-code.md
      - internals/data-path.md
      - internals/raft.md
      - internals/protocol.md
      - internals/formats.md
      - internals/upkeep.md
      - internals/coding.md
      - internals/recovery.md
      - internals/mirrors.md
      - internals/repository.md
      - internals/plain-copies.md
      - internals/copying.md
      - internals/gateway.md
      - internals/health.md
      - internals/rare-cases.md
      - internals/failures.md
      - internals/testing.md
      - internals/benchmarks.md
      - internals/scale.md
      - internals/terms.md
      - adr/README.md
