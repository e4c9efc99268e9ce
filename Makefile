# Two commands matter: `make demo` shows the system at work, `make test` proves it.
# Everything runs in .venv, which `make setup` makes; nothing else on the machine is needed but Python 3.15 with venv.

PYTHON ?= $(if $(shell command -v python3.15),python3.15,python3)
RUN := .venv/bin/python
# Setup leaves byte code to the first import.
unexport PYTHONDONTWRITEBYTECODE
N ?= 1
HOURS ?= 20
SEED ?= 0
JOBS ?= $(shell nproc)
MINUTES ?= 10
# Groups, or parts of the names of tests.
ONLY =
# Of `make release`.
TAG =
IMAGE =

.PHONY: help setup setup-extras setup-system demo test test-rest lint docs functional front-ends test-long chaos kubernetes lab soak planted bench-check release clean

help:
	@echo 'make demo             dfs serve stores files, is killed, loses a disk, heals and undoes'
	@echo 'make test             about 3 minutes: lint, documents, unit tests, the README and a story on a real dfs serve'
	@echo 'make test-rest        slow unit tests, simulations, the other tests on real processes, browser, lab, mount, planted bugs, counts'
	@echo 'make test ONLY=WORDS  only these groups, or the tests with these words in their names, of either target'
	@echo '                      groups: lint documents units slow simulated functional browser lab mount newest planted counts seeds'
	@echo '                      an interrupted run goes on where it stopped, while the tree is unchanged'
	@echo 'make setup-system     install the Debian packages without which some tests are skipped (root or sudo)'
	@echo 'make lint             ruff, mypy and the layers of imports'
	@echo 'make docs             write the references and the man page, build the site in .build/site, check the documents'
	@echo 'make functional N=10  all tests of dfs/test/functional, N times, up to the first failure'
	@echo 'make front-ends       the console in Chromium, all S3 clients; with S3_TESTS=FOLDER, a clone of ceph/s3-tests, that suite too'
	@echo '                      real programs on a mount; with FSX=PATH and PJDFSTEST=PATH those two programs too'
	@echo 'make planted          prove that each planted bug turns its test red; test-rest proves only the changed ones'
	@echo 'make soak HOURS=20    so many virtual hours of a simulated cluster under faults, from SEED on'
	@echo 'make test-long        what takes hours: all graphs, 10,000 crash states, 1,000 seeds twice, full disks, blind hunts'
	@echo 'make chaos            ten minutes of faults on three machines of dfs serve; needs root'
	@echo 'make kubernetes       the chart on a real kubelet, with a rolling update; needs root'
	@echo 'make lab              a real cluster on bad links and failing disks (root, cc, iproute2; else skipped)'
	@echo 'make bench-check      count what an operation costs: calls, sends, syncs; none may grow'
	@echo 'make release          build the sdist, the wheel, the chart and the images into dist/; needs helm and Docker'
	@echo '                      ONLY=PARTS of: python chart amd64 arm64; IMAGE=REPOSITORY names the images; TAG=vVERSION checks'
	@echo 'make clean            remove what was made, but not .venv'

setup:
	@$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 15))' \
		|| { echo 'setup: dfs needs Python 3.15 or newer. Install it, or name it: make PYTHON=/path/to/python3.15'; exit 1; }
	@$(PYTHON) tools/bootstrap.py

setup-extras: setup
	@$(RUN) tools/extras.py

setup-system: setup
	@$(RUN) tools/extras.py --system

demo: setup
	@$(RUN) tools/demo.py

test: setup
	@$(RUN) tools/check.py --times $(N) $(if $(ONLY),-- $(ONLY))

test-rest: setup-extras
	@$(RUN) tools/check.py --rest --times $(N) $(if $(ONLY),-- $(ONLY))

lint: setup
	@$(RUN) tools/check.py lint

docs: setup
	@$(RUN) tools/failures.py
	@$(RUN) tools/python_reference.py
	@$(RUN) tools/command_reference.py
	@$(RUN) tools/man_page.py
	@mkdir -p .build && $(RUN) tools/reference.py > .build/reference.txt
	@echo 'messages, errors, limits, settings, records, commands: .build/reference.txt'
	@$(RUN) -m mkdocs build --strict
	@echo 'the manual as a site: .build/site; `.venv/bin/mkdocs serve` shows it with its search'
	@$(RUN) tools/check.py documents

functional: setup-extras
	@$(RUN) tools/check.py functional --times $(N)

front-ends: setup-extras
	@$(RUN) tools/check.py browser mount test_s3_clients
	$(if $(S3_TESTS),@$(RUN) -m bench.s3.ceph $(S3_TESTS))
	$(if $(FSX),@$(RUN) -m bench.mount.suites --fsx $(FSX))
	$(if $(PJDFSTEST),@$(RUN) -m bench.mount.suites --pjdfstest $(PJDFSTEST))

test-long: setup
	@$(RUN) tools/long.py

chaos: setup
	@$(RUN) -m bench.chaos --minutes $(MINUTES) --seed $(SEED)

kubernetes: setup
	@$(RUN) -m twisted.trial --temp-directory .build/trial-kubernetes bench.lab.kubernetes

lab: setup
	@$(RUN) tools/check.py lab

planted: setup
	@$(RUN) tools/check.py --rest planted

soak: setup
	@$(RUN) -m dfs.cli.main sim --seed $(SEED) --hours $(HOURS) --jobs $(JOBS) --shrink $(if $(CALM),--calm)

bench-check: setup
	@$(RUN) -m bench.counts --check

release: setup
	@$(RUN) tools/release.py $(if $(TAG),--tag $(TAG)) $(if $(IMAGE),--image $(IMAGE)) $(ONLY)

clean:
	rm -rf .build build dist _trial_temp* .mypy_cache .ruff_cache .import_linter_cache .hypothesis
	find . -name __pycache__ -not -path './.venv/*' -prune -exec rm -rf {} +
