# Everything here sets itself up: Python 3.15 and make are all that is needed.
PYTHON ?= python3
VENV   ?= .venv
OUT    ?= chaos-results/demo-$(shell date +%Y%m%d-%H%M%S)
WORKERS ?= 2
# tests on real processes mostly wait, so they can use more workers than there are cores
SLOW_WORKERS ?= 4
# what `ci` runs of the slow suites: see tests/ci_selection.py and tests/thoroughness.py
CHOSEN ?= not nightly
EXAMPLES ?= sample
# the test files that `quick`, `golden` and `guest` run; all by default
FILES ?=
BIN := $(VENV)/bin
# most of what the tools bring is never imported, and the rest is compiled when it is
INSTALL := $(BIN)/python -m pip install -q --disable-pip-version-check --no-compile --no-deps
# each half of `ci` remembers its own failures, since they run side by side
PYTEST = $(BIN)/python -m pytest -o cache_dir=.pytest_cache/$@ -p tests.costs --durations 25
# a file stays with one worker, which builds its fixtures once
BY_FILE := -n $(WORKERS) --dist loadfile --no-loadscope-reorder
# images of containers often forbid it; every process of the tests would then compile all that it imports
export PYTHONDONTWRITEBYTECODE :=

.PHONY: demo test ci nightly quick lab rest punctual guest check bench docs site golden lock clean
.DELETE_ON_ERROR:

demo: $(VENV)/.lab  ## Inject faults into a real three-member etcd cluster, and write a report.
	$(BIN)/meshkit-chaos demo --out $(OUT)

test: check quick  ## Lint, type checks and the quick tests.

ci: $(VENV)/.ci check  ## Also a sample of each slow suite.
	MESHKIT_CHAOS_THOROUGH=$(EXAMPLES) $(MAKE) --jobs 3 --keep-going quick lab rest
	$(MAKE) punctual

nightly:  ## Every slow test, every example of the property tests, the benchmarks and the guest's tests. It takes hours.
	$(MAKE) ci CHOSEN="(nightly or not nightly)" EXAMPLES=all
	$(MAKE) bench
	$(MAKE) guest

quick: $(VENV)/.dev  ## The fast tests alone.
	$(BIN)/python -m pytest $(BY_FILE) -m "not slow" $(FILES)

lab: $(VENV)/.ci  ## The slow tests of `ci` that run real processes.
	MESHKIT_CHAOS_THOROUGH=$(EXAMPLES) $(PYTEST) -n $(SLOW_WORKERS) --dist worksteal -m "slow and lab and not punctual and $(CHOSEN)"

rest: $(VENV)/.ci  ## The other slow tests of `ci`, at a lower priority.
	MESHKIT_CHAOS_THOROUGH=$(EXAMPLES) nice -n 5 $(PYTEST) $(BY_FILE) -m "slow and not lab and $(CHOSEN)"

punctual: $(VENV)/.ci  ## The few tests that need an idle machine.
	MESHKIT_CHAOS_THOROUGH=$(EXAMPLES) $(PYTEST) -n 2 --dist worksteal -m "punctual and $(CHOSEN)" \
		$$(grep -rl --include='test_*.py' mark.punctual tests)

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
	UPDATE_GOLDEN=1 $(BIN)/python -m pytest -q $(BY_FILE) --snapshot-update -m "golden and not slow" $(FILES)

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
	touch $@ $(VENV)/.lab

$(VENV)/.ci: requirements/ci.txt $(VENV)/.dev
	$(INSTALL) --require-hashes -r requirements/ci.txt
	touch $@
