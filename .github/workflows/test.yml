# Runs `make test` on each push and pull request. A tag runs it in release.yml.
name: test

on:
  push:
    branches: ["**"]
  pull_request:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # some tests run earlier releases
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: make test
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: logs
          path: |
            .build/setup.log
            .build/checks/
            .build/trial/*/output.txt
            .build/trial/*/servers/
          include-hidden-files: true
