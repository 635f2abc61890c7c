# Onggi: `make run` starts a server, `make cluster` three, `make test` runs every test. Both set up what they need (.ci/setup).
#
# Build output goes to a cache outside of the tree, so that a fresh clone does not compile RocksDB again.

CACHE := $(or $(XDG_CACHE_HOME),$(HOME)/.cache)
export CARGO_TARGET_DIR ?= $(CACHE)/onggi-target
# cargo chooses its number of jobs, also under `make -j`.
export CARGO_MAKEFLAGS :=
# Tests that cannot run on this machine add a line to this file.
export ONGGI_NOT_TESTED := $(abspath $(CARGO_TARGET_DIR))/not-tested.txt
# The tests of clients and of the web page that have failed, with the beginning of their messages.
export ONGGI_FAILED_TESTS := $(abspath $(CARGO_TARGET_DIR))/failed-tests.txt
# The output of the Rust tests, from which `make test` repeats the failures at its end.
RUST_TEST_LOG := $(abspath $(CARGO_TARGET_DIR))/rust-tests.log
# Most tests wait for timers or disks part of the time, so one more runs than there are cores.
export RUST_TEST_THREADS ?= $(shell echo $$(($$(nproc) + 1)))
# Unit tests wait most of the time.
UNIT_TEST_THREADS ?= $(shell echo $$((2 * $(RUST_TEST_THREADS) - 1)))
DATA_DIR ?= onggi-data

SHELL := bash
.SHELLFLAGS := -o pipefail -c

ARCHITECTURES ?= x86_64 aarch64
# A binary to make packages of, instead of compiling one for each architecture.
BINARY ?=

SEEDS ?= 400
ROUNDS ?= 50

# docs/internals/benchmarks.md describes these. If one is empty, bench/manual.py has the default.
BENCH_SETUPS ?=
BENCH_PEERS ?=
BENCH_ROUNDS ?=
BENCH_SECONDS ?=
BENCH_PROFILES ?=
BENCH_DIR ?= $(CARGO_TARGET_DIR)/bench-data

.PHONY: help run cluster quick build packages release test test-rust test-key-ranges test-computing test-others test-beside test-outside test-clients test-console test-packages simulate soak lint doc bench

help:
	@echo "make run     build quickly and start a server on this machine (DATA_DIR=$(DATA_DIR))"
	@echo "make build   the fully optimised binary, $(CARGO_TARGET_DIR)/release/onggi"
	@echo "make cluster start three servers on this machine, and say how to break one and watch it heal"
	@echo "make packages  a .deb, an .rpm, a tarball and a container image for ARCHITECTURES='$(ARCHITECTURES)', in $(CARGO_TARGET_DIR)/packages; of BINARY, if it is given"
	@echo "make release VERSION=1.2.0  set the version, commit, make the packages, tag (docs/internals/testing.md)"
	@echo "make test-packages  install and use them in a new Debian"
	@echo "make test    every test: Rust, then real S3 clients against the real binary"
	@echo "make simulate  clusters on one thread under faults, from SEEDS=$(SEEDS) seeds (docs/internals/testing.md)"
	@echo "make soak    the long sweeps: the simulation, ROUNDS=$(ROUNDS) rounds of each test with random faults, and the clients on key ranges"
	@echo "make lint    formatting and lints of Rust, Python and the web page; licences of dependencies"
	@echo "make bench   measure Onggi beside the peers on the PATH, and write the figures into the manual (docs/internals/benchmarks.md)"

run: quick
	@$(CARGO_TARGET_DIR)/quick/onggi server --data-dir $(DATA_DIR) --welcome

cluster: quick
	@docs/operate/examples/three_nodes.sh $(CARGO_TARGET_DIR)/quick/onggi

quick:
	@.ci/setup
	@echo "This is a quick build, for trying Onggi. \`make build\` and \`make packages\` take longer, and give a faster server."
	@.ci/cargo build --profile quick --locked -p onggi --bin onggi

build:
	@.ci/setup
	cargo build --release --locked -p onggi --bin onggi

packages:
	@.ci/setup packages $(ARCHITECTURES)
ifeq ($(BINARY),)
	@.ci/setup
	@for architecture in $(ARCHITECTURES); do .ci/packages/compile $$architecture || exit; done
endif
	@.ci/packages/build $(or $(BINARY),$(ARCHITECTURES:%=$(CARGO_TARGET_DIR)/%-unknown-linux-gnu/release/onggi))

release:
	@.ci/release $(VERSION)

# Installs, upgrades and removes the packages in a new Debian, whose packages it downloads.
test-packages:
	@.ci/setup packages
	$(if $(BINARY),,.ci/cargo build --workspace --tests --locked)
	@tests/packages/run.sh $(or $(BINARY),$(CARGO_TARGET_DIR)/debug/onggi)

# Long tests that only compute, and whose result does not depend on their speed.
COMPUTING := simulation::whatever simulation::the_same_seed clusters_of_all_sizes

REPEAT_FAILURES = { grep --after-context=3 --max-count=8 "^thread '.*' .*panicked at" $(RUST_TEST_LOG); head -n 24 $(ONGGI_FAILED_TESTS); } | cut -c 1-400

# The clients come from their registries while the tests are compiled.
test:
	@.ci/setup test
	@python3 tests/clients/run.py --install-only & .ci/cargo build --workspace --tests --locked; built=$$?; wait; exit $$built
	@: > $(ONGGI_NOT_TESTED); : > $(ONGGI_FAILED_TESTS); : > $(RUST_TEST_LOG)
	@$(MAKE) -j3 test-computing test-others test-beside || { $(REPEAT_FAILURES); exit 1; }
	@sort -u $(ONGGI_NOT_TESTED); echo "Could not run on this machine: $$(sort -u $(ONGGI_NOT_TESTED) | wc -l) tests."

# These run while the other tests wait for timers, disks or the browser, and give way to them at once.
test-computing:
	chrt --idle 0 .ci/cargo test --workspace --tests --locked --quiet -- $(COMPUTING) | tee -a $(RUST_TEST_LOG)

# The same for the targets in BESIDE. They begin late, because the tests cannot start while cargo compiles.
test-beside:
	$(if $(BESIDE),sleep 30; chrt --idle 0 $(MAKE) -j1 $(BESIDE))

# IS_BUILT spares the clients a call of cargo, which would wait for the targets in BESIDE.
test-others:
	@$(MAKE) -j1 --keep-going test-rust test-key-ranges test-outside SKIPPED="$(COMPUTING)" IS_BUILT=yes

# Two cores can run three tests at a time, because these wait for the server's timers. While the web page is tested, the third
# process of the clients waits for this lock.
test-outside: export ONGGI_BROWSER_LOCK := $(abspath $(CARGO_TARGET_DIR))/browser.lock
test-outside:
	@.ci/setup test
	@$(MAKE) -j2 --keep-going --output-sync=target test-clients test-console

CARGO_TEST = .ci/cargo test --workspace $(1) --locked --no-fail-fast -- $(addprefix --skip ,$(SKIPPED)) | tee -a $(RUST_TEST_LOG)

# All but examples in the documentation. There are none, and rustdoc would read every crate to find that out.
test-rust:
	@.ci/setup test
	@mkdir -p $(CARGO_TARGET_DIR)
	$(call CARGO_TEST,--test '*'); status=$$?; \
		RUST_TEST_THREADS=$(UNIT_TEST_THREADS) $(call CARGO_TEST,--lib --bins) && exit $$status

# The Rust suite of S3 again, on buckets that are divided into key ranges. Its tests create well over a hundred buckets.
DIVIDED_BUCKETS := $(abspath $(CARGO_TARGET_DIR))/divided-buckets.txt
DIVIDED_BUCKETS_MIN := 100
test-key-ranges:
	@.ci/setup test
	@mkdir -p $(CARGO_TARGET_DIR); : > $(DIVIDED_BUCKETS)
	ONGGI_TEST_KEY_RANGES=1 ONGGI_TEST_DIVIDED_BUCKETS=$(DIVIDED_BUCKETS) .ci/cargo test --workspace --test s3 --locked | tee -a $(RUST_TEST_LOG)
	@count=$$(wc -l < $(DIVIDED_BUCKETS)); echo "$$count buckets were divided into key ranges; $(DIVIDED_BUCKETS_MIN) must be."; [ $$count -ge $(DIVIDED_BUCKETS_MIN) ]

# The binary is the one that the Rust tests just built: alone, it would be compiled with other features of its dependencies.
test-clients:
	@.ci/setup test
	$(if $(IS_BUILT),,.ci/cargo build --workspace --tests --locked)
	ONGGI_BIN=$(CARGO_TARGET_DIR)/debug/onggi PYTHONDONTWRITEBYTECODE=1 python3 tests/clients/run.py
	ONGGI_BIN=$(CARGO_TARGET_DIR)/debug/onggi PYTHONDONTWRITEBYTECODE=1 python3 tests/clients/run.py --key-ranges

simulate:
	@.ci/setup
	ONGGI_TEST_SEEDS=$(SEEDS) .ci/cargo test --workspace --tests --locked --quiet -- simulation::whatever

soak: simulate
	@.ci/setup test
	ONGGI_TEST_ROUNDS=$(ROUNDS) .ci/cargo test --workspace --tests --locked --no-fail-fast -- --skip simulation::whatever
	ONGGI_TEST_KEY_RANGES=1 ONGGI_BIN=$(CARGO_TARGET_DIR)/debug/onggi PYTHONDONTWRITEBYTECODE=1 python3 tests/clients/run.py
	ONGGI_TEST_ROUNDS=$(ROUNDS) ONGGI_BIN=$(CARGO_TARGET_DIR)/debug/onggi node tests/console/browser.mjs many

# The web page is committed as it was built: is it what its sources make? And then in a browser.
test-console:
	@.ci/setup test
	$(if $(IS_BUILT),,.ci/cargo build --workspace --tests --locked)
	ONGGI_BIN=$(CARGO_TARGET_DIR)/debug/onggi $(if $(ONGGI_BROWSER_LOCK),flock --close $(ONGGI_BROWSER_LOCK)) \
		sh -c 'node tests/console/check.mjs && node tests/console/browser.mjs'

lint:
	@.ci/setup test
	cargo fmt --all --check
	.ci/cargo clippy --workspace --all-targets --locked -- -D warnings
	.ci/lint-scripts
	.ci/lint-licences

doc:
	@.ci/setup
	RUSTDOCFLAGS="-D warnings" .ci/cargo doc --workspace --no-deps --document-private-items --locked

# The tests of the scripts come first, so that a page with a broken marker does not cost a measurement.
bench:
	@python3 -B -m unittest discover --quiet --start-directory bench
	$(if $(IS_BUILT),,@.ci/setup)
	$(if $(IS_BUILT),,cargo build --release --locked -p onggi -p onggi-bench --bins)
	@python3 -B bench/manual.py $(BENCH_SETUPS) --onggi $(CARGO_TARGET_DIR)/release/onggi --bench $(CARGO_TARGET_DIR)/release/bench \
		--dir "$(BENCH_DIR)" --peers "$(BENCH_PEERS)" $(addprefix --rounds ,$(BENCH_ROUNDS)) $(addprefix --seconds ,$(BENCH_SECONDS)) \
		$(if $(BENCH_PROFILES),--profiles "$(BENCH_PROFILES)")
