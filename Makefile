# Each target builds .venv if necessary, with Python 3.14 or newer and its headers, make and gcc.
# Stamp files avoid repeated work.

PYTHON ?= python3
VENV := .venv
BIN := $(VENV)/bin
SOURCES := $(shell find src -name '*.pyx' -o -name '*.pxd' -o -name '*.pxi' ! -path '*/generated/*') \
	$(shell find $(addprefix src/fastpaxos_live/,spec smc mutants generate.py) tests/mutants -name '*.py' ! -name 'test_*') \
	setup.py tools/units.py
PIP := $(BIN)/pip install --quiet --disable-pip-version-check
# $(call install,EXPRESSION[,OPTIONS]): install requirements from pyproject.toml (p), without the project itself.
install = $(PYTHON) -c 'import tomllib; p = tomllib.load(open("pyproject.toml", "rb")); print(*$(1), sep="\n")' > $@.txt \
	&& $(PIP) $(2) -r $@.txt
# The variables of setup.py that change the libraries.
VARIANT := $(strip $(foreach name,FPL_QUICK FPL_SYMBOLS FPL_NATIVE FPL_DEBUG,$(if $(filter-out 0,$($(name))),$(name))) \
	$(if $(filter 0,$(FPL_UNITS)),ONE_UNIT))
# For two jobs that need nothing of each other, such as pip and the compiler.
TOGETHER = --no-print-directory --jobs=2
# With bytecode, a worker of pytest need not rewrite the assertions of a file that another one has collected.
unexport PYTHONDONTWRITEBYTECODE

.PHONY: build checkers quick run test test-long soak pauses memory masterships compat fuzz asan tsan lint docs site wheels bench annotate trace clean

build:
	@$(MAKE) $(TOGETHER) $(VENV)/built

# The two model checkers. Without this target, each is compiled when it is first imported.
checkers: build
	@$(MAKE) --no-print-directory $(VENV)/checkers

# For editing: build without optimisation, and run the tests that ARGS chooses. The other targets go back to the
# optimised build.
quick:
	@$(MAKE) --no-print-directory FPL_QUICK=1 $(if $(ARGS),test,build)

# Only what a replica needs: no packages for tests and benchmarks.
run:
	@$(MAKE) $(TOGETHER) $(VENV)/serving
	$(BIN)/fastpaxos-live up $(ARGS)

$(VENV)/compiler: pyproject.toml
	@$(PYTHON) -c 'import sys; sys.exit("this needs Python 3.14 or newer: name one, as in make PYTHON=python3.15" if sys.version_info < (3, 14) else 0)'
	@echo "installing Cython in $(VENV); a first build takes some minutes"
	@$(PYTHON) -m venv $(VENV)
	@$(call install,p["build-system"]["requires"])
	@touch $@

$(VENV)/dependencies: $(VENV)/compiler
	@echo "installing the dependencies"
	@$(call install,p["project"]["dependencies"])
	@FPL_EXTENSIONS=none $(PIP) --no-build-isolation --no-deps -e .
	@touch $@

# Most modules of these packages are never imported, and their bytecode would take longer than all else.
$(VENV)/installed: $(VENV)/dependencies
	@echo "installing the packages for tests and benchmarks"
	@$(call install,sum((v for k, v in p["project"]["optional-dependencies"].items() if k not in ("fuzz", "lint", "site", "wheels")), []),--no-compile)
	@touch $@

# Apart from the other extras: Atheris has wheels only for x86-64, and needs clang elsewhere.
$(VENV)/fuzzer: $(VENV)/dependencies
	@$(call install,p["project"]["optional-dependencies"]["fuzz"])
	@touch $@

# The tools of `make lint`, `make site` and `make wheels`.
$(VENV)/lint $(VENV)/site $(VENV)/wheels: $(VENV)/compiler
	@echo "installing the tools of make $(@F)"
	@$(call install,p["project"]["optional-dependencies"]["$(@F)"])
	@touch $@

$(VENV)/variant: $(VENV)/compiler FORCE
	@echo '$(VARIANT)' | cmp -s - $@ || echo '$(VARIANT)' > $@

FORCE:

# setup.py compiles only what has changed. A stamp has the time at which its build began, so that the next one sees a
# file that was saved meanwhile. The model checkers are removed, so that none explores rules that have changed since.
$(VENV)/extensions: $(SOURCES) $(VENV)/variant
	@touch $@.begun
	@rm -f $(VENV)/checkers src/fastpaxos_live/*/_explore.*.so
	@FPL_EXTENSIONS=core,edge,lua $(BIN)/python setup.py --quiet build_ext --inplace
	@mv $@.begun $@

$(VENV)/checkers: $(VENV)/extensions
	@FPL_EXTENSIONS=check,mutants $(BIN)/python setup.py --quiet build_ext --inplace
	@touch $@

# The environment may forbid Python to write bytecode. Then each process would compile all modules again, which takes
# longer than their import.
$(VENV)/serving: $(VENV)/extensions $(VENV)/dependencies
	@$(BIN)/python -m compileall -q src
	@touch $@

$(VENV)/built: $(VENV)/extensions $(VENV)/installed bench/load/loadgen.pyx
	@$(BIN)/python -c 'from bench.load import build; build.module("loadgen")'
	@$(BIN)/python -m compileall -q -j0 -x 'tests/data|/test_' src bench tests
	@touch $@

# One worker more than there are processors, since tests with real cells often wait. The seed fixes the order of
# sets, and so of the inputs that tests draw from them.
test: export PYTHONHASHSEED ?= 0
test: $(if $(ARGS),build,checkers)
ifdef ARGS
	$(BIN)/python -m pytest $(ARGS)
else
	$(BIN)/python -m pytest -m 'not long and not rest' --durations=10 --numprocesses $$(($$(nproc) + 1)) --dist worksteal
endif

# All that `make test` leaves out. tests/long.py has the parts; PART=asan runs one.
test-long: checkers
	MAKEFLAGS= ARGS= $(BIN)/python -m tests.long $(PART) $(ARGS)

# Simulate cells with new seeds until Ctrl-C; violations go to soak-failures.txt.
soak: build
	$(BIN)/fastpaxos-live sim --soak --jobs $$(nproc) $(ARGS)

# Break the processes, links, disks and clocks of real cells, while clients check every reply.
MINUTES ?= 10
REPLICAS ?= 3 5
pauses: build
	$(BIN)/python -m tests.cell.pauses --minutes $(MINUTES) --replicas $(REPLICAS) $(ARGS)

# Check that memory is released after a thousand connections, each with the largest request and the largest reply.
memory: build
	$(BIN)/python -m tests.cell.memory $(ARGS)

# Check that the mastership lasts under a hundred clients with large MGETs, a million keys due at once, and FLUSHALLs
# of millions of keys.
masterships: build
	$(BIN)/python -m tests.cell.masterships $(ARGS)

# Compare the replies of a cell with those of a redis-server; each run generates new requests.
REQUESTS ?= 30000
compat: build
	$(BIN)/python -m tests.redis_server.comparison --requests $(REQUESTS) $(ARGS)

# Fuzz all code that reads external data, for two minutes a target; failing inputs are kept in build/fuzz.
fuzz: build $(VENV)/fuzzer
	$(BIN)/python -m tests.fuzz $(ARGS)

# Build the extensions with GCC's address and undefined behaviour sanitizers and debug assertions, in build/asan.
# Python runs with the sanitizers preloaded. Its small objects come from malloc, so that reads beyond the end of bytes
# are found. Leak detection is off: Python and its libraries keep much memory until they exit, on purpose. Tests of the
# model check, the benchmarks and the coding rules are left out: their code is not compiled, or explored elsewhere.
# Random simulations rarely fill the lists of clients or make streams wait for room; the plans backpressure, busy, bulk do.
SANITIZED = LD_PRELOAD="$$(gcc -print-file-name=libasan.so) $$(gcc -print-file-name=libubsan.so)" PYTHONMALLOC=malloc \
	ASAN_OPTIONS=detect_leaks=0 UBSAN_OPTIONS=print_stacktrace=1:halt_on_error=1 PYTHONPATH=$(CURDIR)/build/asan/lib
ASAN_TESTS = tests/core tests/spec/test_machines.py tests/disk/test_restarts.py tests/server/test_edge.py tests/proxy \
	tests/pushes/test_compiled.py
# The tests of the edge, for runs in which clients' sockets move to I/O threads at random, or the ring makes each call.
LENT_TESTS = -p no:cacheprovider --numprocesses $$(nproc) --dist worksteal --reference=none -m 'not timed' \
	-k 'not python and not thousand_clients' \
	$(addprefix tests/server/test_,edge.py edge_closing.py edge_gone.py io_threads.py lent_sockets.py) tests/tls/test_records.py tests/cell/test_interval.py
asan: export FPL_SIM_SEED ?= $(shell date +%s)
asan: build $(VENV)/fuzzer
	test "$$(ls build/fuzz 2>/dev/null)" = "$$(ls tests/fuzz/corpus)" || $(BIN)/python -m tests.fuzz --seconds 10
	FPL_SANITIZE=1 $(BIN)/python setup.py --quiet build --build-base build/asan/base --build-lib build/asan/lib
	$(SANITIZED) $(BIN)/python -c "import fastpaxos_live._core as core; assert 'build/asan' in core.__file__, core"
	$(SANITIZED) $(BIN)/python -m pytest --capture=no -p no:cacheprovider --numprocesses $$(nproc) --dist worksteal \
		--reference=none --draw $(LEDGER) $(ASAN_TESTS)
	$(SANITIZED) FPL_LEND_ALWAYS=1 $(BIN)/python -m pytest --capture=no $(LENT_TESTS)
	$(SANITIZED) FPL_RING_ALWAYS=1 $(BIN)/python -m pytest --capture=no $(LENT_TESTS)
	$(SANITIZED) $(BIN)/python -m tests.fuzz --seconds 10 --unguided
	$(SANITIZED) $(BIN)/python -m fastpaxos_live sim --seeds 0:40 --jobs $$(nproc)
	$(SANITIZED) $(BIN)/python -m fastpaxos_live sim --plan snapshots --seeds 0:10 --jobs $$(nproc)
	$(SANITIZED) $(BIN)/python -m fastpaxos_live sim --plan backpressure --seeds 0:1
	$(SANITIZED) $(BIN)/python -m fastpaxos_live sim --plan busy --seeds 0:2
	$(SANITIZED) $(BIN)/python -m fastpaxos_live sim --plan bulk --seeds 0:2
	$(SANITIZED) $(BIN)/python -m fastpaxos_live sim --plan eviction --seeds 0:2
	$(SANITIZED) $(BIN)/python -m fastpaxos_live sim --plan moves --seconds 6 --seeds 0:10 --jobs $$(nproc)

# Build the edge, which has all threads that run without the GIL, with the thread sanitizer. GCC's runtime can't cope with
# the address randomisation of newer kernels. The replicas write their reports to files, of which there must be none.
# A replica that fails ends without joining its threads.
tsan: build
	rm -rf build/tsan/reports && mkdir -p build/tsan/reports
	FPL_SANITIZE=thread FPL_EXTENSIONS=edge $(BIN)/python setup.py --quiet build --build-base build/tsan/base \
		--build-lib build/tsan/lib
	cd src && find . -name '*.so' ! -name '_edge.*' -exec cp --parents -t ../build/tsan/lib {} +
	setarch -R env LD_PRELOAD="$$(gcc -print-file-name=libtsan.so)" \
		TSAN_OPTIONS=report_thread_leaks=0:log_path=$(CURDIR)/build/tsan/reports/race \
		PYTHONPATH=$(CURDIR)/build/tsan/lib FPL_LEND_ALWAYS=1 $(BIN)/python -m pytest $(LENT_TESTS) $(ARGS)
	! grep -r SUMMARY build/tsan/reports

lint: build $(VENV)/lint
	@$(MAKE) $(TOGETHER) --output-sync lint/cython lint/python

lint/python: FORCE
	$(BIN)/ruff check .
	$(BIN)/python -m tests.lint.formatted
	$(BIN)/mypy

lint/cython: FORCE
	PATH="$(CURDIR)/$(BIN):$$PATH" cython-lint src
	$(BIN)/python -m pytest --quiet tests/lint

# Regenerate the tables of the docs that come from the code.
docs: build
	$(BIN)/python -m tests.lint.tables

# Build the manual as a site with search, in build/site. A broken link fails the build.
site: $(VENV)/site
	NO_MKDOCS_2_WARNING=1 $(BIN)/mkdocs build $(ARGS)

# Build manylinux wheels in dist/, for each Python on PATH or for PYTHONS="python3.14 python3.15", and try each.
wheels: $(VENV)/wheels
	$(BIN)/python tools/wheels.py $(PYTHONS) $(ARGS)

# Time single parts of the hot path on both cores. To compare two versions: ARGS=--benchmark-autosave, then
# ARGS=--benchmark-compare. For whole cells: python -m bench --help.
bench: build
	$(BIN)/python -m pytest bench/test_hotpath.py --benchmark-max-time=0.5 --benchmark-columns=min,median,iqr,rounds \
		--benchmark-group-by=group $(ARGS)

# Write Cython's pages, which show the lines that call into Python: build/cython/**/*.html
# They need the core as one unit; the next build puts the usual one back.
annotate: $(VENV)/compiler
	@rm -f $(VENV)/extensions
	FPL_ANNOTATE=1 $(BIN)/python setup.py --quiet build_ext --inplace --force

# Build the package with line tracing in build/trace; the usual build does not change.
trace: build
	FPL_TRACE=1 $(BIN)/python setup.py --quiet build --build-base build/trace/base --build-lib build/trace/lib
	@echo "with line tracing: PYTHONPATH=build/trace/lib $(BIN)/python ..."

clean:
	rm -rf $(VENV) build src/*.egg-info src/fastpaxos_live/generated
	find src -name '*.so' -delete
	find src tests bench -name __pycache__ -type d -prune -exec rm -r {} +
