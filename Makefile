# Everything here sets itself up: Python 3.15 and make are all that is needed.
PYTHON ?= python3
VENV   ?= .venv
OUT    ?= chaos-results/demo-$(shell date +%Y%m%d-%H%M%S)
# the test files that a tier, `golden` or `guest` runs; all by default
FILES ?=
# the parts of `nightly`
TIERS ?= ci soak bench guest
BIN := $(VENV)/bin
# most of what the tools bring is never imported, and the rest is compiled when it is
INSTALL := $(BIN)/python -m pip install -q --disable-pip-version-check --no-compile --no-deps
# each tier remembers its own failures, since they run side by side
PYTEST = $(BIN)/python -m pytest -o cache_dir=.pytest_cache/$@ -p tests.support.costs --durations 15
# a file stays with one worker, which builds its fixtures once
BY_FILE := --dist loadfile --no-loadscope-reorder
# these tests take long, so each goes to the next free worker
BY_TEST := --dist load --maxschedchunk 1
# images of containers often forbid it; every process of the tests would then compile all that it imports
export PYTHONDONTWRITEBYTECODE :=

.PHONY: demo test ci nightly unit integration realtime punctual compose kubernetes soak guest check bench docs site golden lock clean
.DELETE_ON_ERROR:

demo: $(VENV)/.lab  ## Inject faults into a real three-member etcd cluster, and write a report.
	$(BIN)/meshkit-chaos demo --out $(OUT)

test:  ## Lint, type checks, the unit tests and one real run.
	$(MAKE) --jobs 2 check unit

ci:  ## A sample of every test, apart from the soak tests and the guest's.
	$(MAKE) --keep-going test integration realtime punctual compose kubernetes

nightly:  ## Every case and example, the soak tests, the benchmarks and the guest's tests. It takes hours.
	MESHKIT_CHAOS_THOROUGH=1 $(MAKE) --keep-going $(TIERS)

unit: $(VENV)/.dev  ## The tests that start no process, and one real run.
	$(PYTEST) -n 2 $(BY_FILE) $(FILES)

integration: $(VENV)/.ci  ## The tests that start processes or run whole commands.
	$(PYTEST) -n 3 $(BY_FILE) $(or $(FILES),tests/$@)

realtime: $(VENV)/.ci  ## The tests that wait for real processes by the clock.
	$(PYTEST) -n 4 $(BY_FILE) -m "not punctual" $(or $(FILES),tests/$@)

punctual: $(VENV)/.ci  ## The few tests of that tier that need an idle machine.
	$(PYTEST) -n 2 -m punctual $(or $(FILES),$$(grep -rl --include='test_*.py' mark.punctual tests))

compose: $(VENV)/.ci  ## The tests on a Docker Engine. Needs root.
	$(PYTEST) -n 4 $(BY_TEST) $(or $(FILES),tests/$@)

kubernetes: $(VENV)/.ci  ## The tests on a real cluster. Needs root.
	$(PYTEST) -n 3 $(BY_TEST) $(or $(FILES),tests/$@)

soak: $(VENV)/.ci  ## The tests that take minutes each.
	$(PYTEST) $(or $(FILES),tests/$@)

guest: $(VENV)/.dev  ## The tests that need systemd, cgroup v2 or netem, in a virtual machine. Needs root and Debian.
	VENV=$(VENV) .ci/guest $(FILES)

check: $(VENV)/.dev  ## Formatting, lint, types, import contract.
	$(BIN)/ruff format --check .
	$(BIN)/ruff check .
	$(BIN)/mypy
	$(BIN)/lint-imports

bench: $(VENV)/.dev  ## Run the benchmarks.
	$(BIN)/python bench/startup.py
	$(BIN)/python bench/dashboard.py --pages 10

docs: $(VENV)/.dev  ## Regenerate the reference pages.
	$(BIN)/python scripts/docs/generate.py

site: $(VENV)/.ci  ## Build the manual as a searchable site, in site/.
	$(BIN)/mkdocs build --strict

golden: $(VENV)/.dev  ## Rewrite the golden files after a change of wording.
	$(if $(FILES),,find tests -name '*.ambr' -delete)
	UPDATE_GOLDEN=1 $(BIN)/python -m pytest -q -n 2 $(BY_FILE) --snapshot-update -m golden $(or $(FILES),tests/unit tests/integration tests/realtime)

lock:  ## Pin all dependencies again (needs uv).
	uv pip compile -q --universal --generate-hashes --python-version 3.15 --no-header --no-emit-index-url --no-annotate \
	  pyproject.toml --extra lab -o requirements/lab.txt
	uv pip compile -q --universal --generate-hashes --python-version 3.15 --no-header --no-emit-index-url --no-annotate \
	  pyproject.toml --all-extras --group dev -c requirements/lab.txt -o requirements/dev.txt
	uv pip compile -q --universal --generate-hashes --python-version 3.15 --no-header --no-emit-index-url --no-annotate \
	  pyproject.toml --all-extras --group dev --group ci -c requirements/dev.txt -o requirements/ci.txt
	echo hatchling | uv pip compile -q --universal --python-version 3.15 --no-header --no-emit-index-url --no-annotate \
	  pyproject.toml - --all-extras -c requirements/dev.txt -o src/meshkit_chaos/ci/pipelines/constraints.txt
	echo pip | uv pip compile -q --universal --generate-hashes --python-version 3.15 --no-header --no-emit-index-url --no-annotate \
	  - -o requirements/pip.txt

clean:  ## Remove what make made. Results are left alone.
	rm -rf $(VENV) .pytest_cache .mypy_cache .ruff_cache .hypothesis .import_linter_cache

$(VENV)/bin/python:
	$(PYTHON) -m venv $(VENV)
	$(INSTALL) --require-hashes -r requirements/pip.txt

$(VENV)/.lab: requirements/lab.txt pyproject.toml | $(VENV)/bin/python
	$(INSTALL) --require-hashes -r requirements/lab.txt
	$(INSTALL) -e .
	touch $@

$(VENV)/.dev: requirements/dev.txt pyproject.toml | $(VENV)/bin/python
	$(INSTALL) --require-hashes -r requirements/dev.txt
	$(INSTALL) --no-build-isolation -e .
	$(BIN)/python -m compileall -q -j 0 src
	touch $@ $(VENV)/.lab

$(VENV)/.ci: requirements/ci.txt $(VENV)/.dev
	$(INSTALL) --require-hashes -r requirements/ci.txt
	touch $@
