# Build output goes to a directory outside the checkout, so that a fresh clone can reuse it.
export CARGO_TARGET_DIR ?= $(HOME)/.cache/ferroplane/target
TOOLS := $(HOME)/.cache/ferroplane/tools
PREFIX ?= /usr/local
CARGO ?= cargo
GO ?= go
APISERVER := v0.36.0
# The Go modules, and the files in them, that the chart's objects are validated against.
SCHEMAS := k8s.io/kubernetes@v1.36.0:api/openapi-spec/swagger.json \
  github.com/cert-manager/cert-manager@v1.20.2:deploy/crds/cert-manager.io_certificates.yaml \
  github.com/cert-manager/cert-manager@v1.20.2:deploy/crds/cert-manager.io_issuers.yaml \
  github.com/prometheus-operator/prometheus-operator@v0.91.0:example/prometheus-operator-crd/monitoring.coreos.com_servicemonitors.yaml \
  sigs.k8s.io/gateway-api@v1.5.1:config/crd/standard/gateway.networking.k8s.io_gateways.yaml \
  sigs.k8s.io/gateway-api@v1.5.1:config/crd/standard/gateway.networking.k8s.io_tlsroutes.yaml
ARGS ?= --bind-address=127.0.0.1

# Uses the same features as the unit tests, so that Cargo does not rebuild most crates.
IT := --workspace --test it

.PHONY: help quick dist dist-test packaged run test check unit integration crash-test histories kill-loop leader-test chart-downtime siege isolation-matrix scale auth-load fairness providers writers rolls rolls-test fuzz etcd3-suite apiextensions-suite k8s-e2e install need need-deny need-programs need-go need-postgres need-caddy need-promtool tools schemas etcd build debug

## run: build and start the server, with its files in .kcp; ARGS holds the flags for `ferroplane start`
run: quick
	exec $(CARGO_TARGET_DIR)/quick/ferroplane start $(ARGS)

## help: list the targets
help:
	@sed -n 's/^## \([a-z0-9-]*\): /\1\t/p' Makefile | awk -F'\t' '{ printf "%-20s %s\n", $$1, $$2 }'

quick: need
	$(CARGO) build --profile quick --locked --package ferroplane

## dist: build the release in dist/: an archive, an OCI image, the Helm chart, krew manifests, an SBOM and checksums
dist: need
	$(CARGO) xtask dist

## dist-test: check that a second clone builds an identical release, and run the release tests on it
dist-test: need tools
	@test -z "$$(git status --porcelain)" || { echo "commit your changes first"; exit 1; }
	$(MAKE) dist
	rm -rf $(TOOLS)/second && git clone --quiet . $(TOOLS)/second
	$(MAKE) -C $(TOOLS)/second dist CARGO_TARGET_DIR=$(TOOLS)/second/target
	diff -r dist $(TOOLS)/second/dist && rm -rf $(TOOLS)/second
	DIST=$(CURDIR)/dist TOOLS=$(TOOLS) $(CARGO) test --locked $(IT) release:: -- --nocapture

# Packages the debug build like a release, for the integration tests.
packaged: debug
	$(CARGO) xtask package $(CARGO_TARGET_DIR)/debug/ferroplane $(TOOLS)/dist

# The measurements use the fully optimized build.
build: need
	$(CARGO) build --release --locked --package ferroplane

# The tests use a debug build, because a release build costs more time than it saves.
debug: need
	$(CARGO) build --locked --package ferroplane

## test: check formatting, lints and structure, and run the unit, conformance and integration tests
test: check docs unit integration

check: need need-deny
	$(CARGO) fmt --all --check
	$(CARGO) clippy --workspace --all-targets --locked -- -D warnings
	$(CARGO) xtask tidy
	$(TOOLS)/bin/cargo-deny --log-level error --locked check bans licenses sources

unit: need need-postgres etcd
	$(CARGO) build --workspace --locked --exclude it --examples
	TOOLS=$(TOOLS) $(CARGO) test --workspace --locked --exclude it --tests

# Tests that are independent of the store also run on PostgreSQL and etcd. If KCP_BIN and KINE_BIN
# point to Go kcp and kine binaries, the tests also check storage compatibility with them.
integration: need need-postgres tools packaged
	FERROPLANE=$(CARGO_TARGET_DIR)/debug/ferroplane TOOLS=$(TOOLS) \
	  $(CARGO) test --locked $(IT)
	FERROPLANE=$(CARGO_TARGET_DIR)/debug/ferroplane TOOLS=$(TOOLS) STORE=postgres \
	  $(CARGO) test --locked $(IT) -- bad_input bindings client_go objects paths roll watch workspaces \
	  --skip compacted_revisions_return_410 --skip bad_input::bodies
	FERROPLANE=$(CARGO_TARGET_DIR)/debug/ferroplane TOOLS=$(TOOLS) STORE=etcd \
	  $(CARGO) test --locked $(IT) -- bindings client_go objects paths watch workspaces \
	  --skip compacted_revisions_return_410

## crash-test: repeatedly kill -9 a server under write load, for ten minutes
crash-test: need tools build
	FERROPLANE=$(CARGO_TARGET_DIR)/release/ferroplane TOOLS=$(TOOLS) CRASH_SECS=600 \
	  $(CARGO) test --locked $(IT) crash -- --nocapture

## leader-test: on PostgreSQL, stop the leader 50 times, and pause it 50 times until its lease expires
leader-test: need need-postgres tools build
	FERROPLANE=$(CARGO_TARGET_DIR)/release/ferroplane TOOLS=$(TOOLS) LEADER_ROUNDS=50 \
	  $(CARGO) test --locked $(IT) leader -- --nocapture

## chart-downtime: measure how long a single replica of the chart is down during a restart
chart-downtime: need tools build
	FERROPLANE=$(CARGO_TARGET_DIR)/release/ferroplane TOOLS=$(TOOLS) \
	  $(CARGO) test --locked $(IT) chart::downtime -- --ignored --nocapture

## siege: attack a server for ten minutes and measure the latency of the other tenants
siege: need tools build
	FERROPLANE=$(CARGO_TARGET_DIR)/release/ferroplane TOOLS=$(TOOLS) SIEGE_SECS=600 \
	  $(CARGO) test --locked $(IT) siege -- --nocapture

## isolation-matrix: send every identity to every endpoint, and try all spoofed headers and impersonations
isolation-matrix: need tools build
	FERROPLANE=$(CARGO_TARGET_DIR)/release/ferroplane TOOLS=$(TOOLS) FULL_MATRIX=1 \
	  $(CARGO) test --locked $(IT) isolation::matrix -- --nocapture --test-threads=1

## scale: measure memory use during and after full-size floods, and startup and deletion with 20,000 workspaces
scale: need tools build
	FERROPLANE=$(CARGO_TARGET_DIR)/release/ferroplane TOOLS=$(TOOLS) \
	  $(CARGO) test --locked $(IT) isolation::scale -- --ignored --nocapture --test-threads=1

## auth-load: measure the CPU of a GET with each kind of token, the memory for a million tokens, and RBAC with 10,000 bindings
auth-load: need tools build
	$(CARGO) test --locked --release --package fp-auth --lib -- --ignored --nocapture
	FERROPLANE=$(CARGO_TARGET_DIR)/release/ferroplane TOOLS=$(TOOLS) \
	  $(CARGO) test --locked $(IT) auth::load -- --ignored --nocapture --test-threads=1

## fairness: measure the latency of 50 quiet tenants while another tenant floods the server
fairness: need-go build
	cd tests/tools/fairload && $(GO) run . $(CARGO_TARGET_DIR)/release/ferroplane

## providers: measure bindings, permission claims and the APIExport virtual workspace; with KCP_BIN, compare with Go kcp
providers: need-go build
	cd tests/tools/providerload && $(GO) run . $(LOAD_ARGS) $$KCP_BIN $(CARGO_TARGET_DIR)/release/ferroplane

.PHONY: compare docs guide recording

COMPARE_ARGS ?= -workspaces 100 -configmaps 5000 -settle 5s

## compare: measure the startup, memory and CPU time of the server; with KCP_BIN, compare with Go kcp
compare: need-go build
	cd tests/tools/providerload && $(GO) run . -phases core $(COMPARE_ARGS) $$KCP_BIN $(CARGO_TARGET_DIR)/release/ferroplane

## docs: build the guide as a static site in site/
docs: need-go
	rm -rf site
	cd docs/tools/site && $(GO) run . $(CURDIR) $(CURDIR)/site

## guide: run the commands in the guide, and check their output and the links
guide: need need-postgres tools packaged
	FERROPLANE=$(CARGO_TARGET_DIR)/debug/ferroplane TOOLS=$(TOOLS) $(CARGO) test --locked $(IT) guide::

## recording: record the terminal session that the README shows
recording: tools build
	python3 docs/tools/record.py $(CARGO_TARGET_DIR)/release/ferroplane $(TOOLS)/kubectl > docs/session.svg

ROLLS := --manifest-path tests/rolls/Cargo.toml
ROLLS_BIN = FERROPLANE=$(CARGO_TARGET_DIR)/release/ferroplane TOOLS=$(TOOLS) $(CARGO_TARGET_DIR)/debug/rolls

## rolls: run 20 rolls and 50 failovers under load; with KCP_BIN, also roll Go kcp and migrate to and from it
rolls: need tools writers build
	$(CARGO) build --locked $(ROLLS)
	$(ROLLS_BIN) roll --caddy $${KCP_BIN:+--kind ferroplane --kind kcp}
	$(ROLLS_BIN) kill
	if test -n "$$KCP_BIN"; then $(ROLLS_BIN) migrate; fi

# This is not part of `test`, because kube and its dependencies take minutes to build.
## rolls-test: lint and test the test harness that `make rolls` runs
rolls-test: need need-deny tools writers build
	$(CARGO) fmt $(ROLLS) --check
	$(CARGO) clippy $(ROLLS) --all-targets --locked -- -D warnings
	$(TOOLS)/bin/cargo-deny --log-level error $(ROLLS) --locked check bans licenses sources
	FERROPLANE=$(CARGO_TARGET_DIR)/release/ferroplane TOOLS=$(TOOLS) $(CARGO) test --locked $(ROLLS)

## fuzz: fuzz each parser for ten minutes (the unit tests fuzz all of them for one minute)
fuzz: need
	FUZZ_SECS=600 $(CARGO) test --locked --profile fuzz --package fuzz -- --nocapture

## histories: run each store 200 times with an injected fault and check the recorded histories
histories: need need-postgres etcd
	$(CARGO) build --locked --package history
	for backend in memory sqlite postgres etcd grpc; do \
	  TOOLS=$(TOOLS) $(CARGO_TARGET_DIR)/debug/history suite --backend $$backend --runs 200 || exit 1; done

## kill-loop: repeatedly kill -9 a 1 GiB store, for ten minutes each on SQLite and PostgreSQL
kill-loop: need need-postgres
	$(CARGO) build --locked --package history
	for backend in sqlite postgres; do \
	  $(CARGO_TARGET_DIR)/debug/history kill-loop --backend $$backend --secs 600 --mib 1024 || exit 1; done

## etcd3-suite: run the storage tests of k8s.io/apiserver against `ferroplane store`, in a copy of that module
etcd3-suite: need need-go build
	rm -rf $(TOOLS)/apiserver && mkdir -p $(TOOLS)
	cd $(TOOLS) && $(GO) mod download k8s.io/apiserver@$(APISERVER) && \
	  cp -r $$($(GO) env GOMODCACHE)/k8s.io/apiserver@$(APISERVER) apiserver && chmod -R u+w apiserver
	cp tests/tools/etcd3suite/test_server.go.txt $(TOOLS)/apiserver/pkg/storage/etcd3/testserver/test_server.go
	cd $(TOOLS)/apiserver && FERROPLANE=$(CARGO_TARGET_DIR)/release/ferroplane $(GO) test -count=1 -v \
	  ./pkg/storage/etcd3 > $(TOOLS)/etcd3-suite.log 2>&1; code=$$?; \
	  count() { grep -ac "^ *--- $$1" $(TOOLS)/etcd3-suite.log; }; \
	  echo "$$(count PASS) passed, $$(count FAIL) failed: $(TOOLS)/etcd3-suite.log"; exit $$code

## apiextensions-suite: run the integration tests of k8s.io/apiextensions-apiserver, each in its own workspace, in a copy of that module
apiextensions-suite: need need-go build
	rm -rf $(TOOLS)/apiextensions && mkdir -p $(TOOLS)
	cd $(TOOLS) && $(GO) mod download k8s.io/apiextensions-apiserver@$(APISERVER) && \
	  cp -r $$($(GO) env GOMODCACHE)/k8s.io/apiextensions-apiserver@$(APISERVER) apiextensions && chmod -R u+w apiextensions
	for file in server namespaces etcd_view; do cp tests/tools/apiextsuite/$$file.go.txt \
	  $(TOOLS)/apiextensions/test/integration/fixtures/$$file.go || exit 1; done
	cd $(TOOLS)/apiextensions && $(GO) test -c -o integration.test ./test/integration && \
	  $(GO) test -c -o conversion.test ./test/integration/conversion
	FERROPLANE=$(CARGO_TARGET_DIR)/release/ferroplane SUITE=$(TOOLS)/apiextensions OUT=$(TOOLS)/apiextensions-suite \
	  sh tests/tools/apiextsuite/run.sh

## k8s-e2e: run the Kubernetes end-to-end tests that need no node, and compare the results with tests/oracle/e2e
k8s-e2e: need need-go tools build
	cd tests/tools/k8se2e && $(GO) build -o $(TOOLS)/k8se2e .
	FERROPLANE=$(CARGO_TARGET_DIR)/release/ferroplane KUBECTL=$(TOOLS)/kubectl K8SE2E=$(TOOLS)/k8se2e \
	  TABLE=tests/oracle/e2e/kubernetes.tsv OUT=$(TOOLS)/k8s-e2e sh tests/tools/k8se2e/run.sh

## install: install the binary and the kubectl plugins in PREFIX/bin
install: quick
	install -d $(PREFIX)/bin
	install $(CARGO_TARGET_DIR)/quick/ferroplane $(PREFIX)/bin/ferroplane
	for name in ws kcp create-workspace create_workspace; do \
	  ln -sf ferroplane $(PREFIX)/bin/kubectl-$$name && ln -sf ferroplane $(PREFIX)/bin/kubectl_complete-$$name; done

# Builds the Go programs that the tests use.
tools: need-go need-programs need-caddy need-promtool schemas etcd
	mkdir -p $(TOOLS)
	cd tests/tools/kubectl && $(GO) build -o $(TOOLS)/kubectl .
	cd tests/tools/clientgo && $(GO) build -o $(TOOLS)/clientgo .
	cd tests/tools/rollclient && $(GO) build -o $(TOOLS)/rollclient .
	cd tests/tools/provider && $(GO) build -o $(TOOLS)/provider .
	cd tests/tools/collector && $(GO) build -o $(TOOLS)/collector .
	$(GO) build -o $(TOOLS)/pprof cmd/pprof
	cd tests/tools/etcdctl && $(GO) build -o $(TOOLS)/etcdctl .
	cd tests/tools/helm && $(GO) build -o $(TOOLS)/helm3 helm.sh/helm/v3/cmd/helm
	cd tests/tools/helm && $(GO) build -o $(TOOLS)/helm4 helm.sh/helm/v4/cmd/helm
	cd tests/tools/manifestcheck && $(GO) build -o $(TOOLS)/manifestcheck .
	cd tests/tools/applyoracle && $(GO) build -o $(TOOLS)/applyoracle .
	cd tests/tools/issuer && $(GO) build -o $(TOOLS)/issuer .
	cd tests/tools/kubelogin && $(GO) build -o $(TOOLS)/kubectl-oidc_login github.com/int128/kubelogin

schemas: need-go
	mkdir -p $(TOOLS)/schemas
	cd $(TOOLS) && for schema in $(SCHEMAS); do $(GO) mod download $${schema%:*} && \
	  install -m 0644 $$($(GO) env GOMODCACHE)/$${schema%:*}/$${schema#*:} schemas/ || exit 1; done

# Builds the plain HTTP clients for `make rolls`. One of them needs Node.js.
writers: need-go
	cd tests/tools/writers && $(GO) build -o $(TOOLS)/writer .
	python3 -m venv $(TOOLS)/python
	$(TOOLS)/python/bin/pip install --quiet -r tests/tools/writers/requirements.txt

# The tests build their own etcd, because Debian's is older than 3.5.
etcd: need-go
	mkdir -p $(TOOLS)
	cd tests/tools/etcd && $(GO) build -o $(TOOLS)/etcd .

need:
	@command -v $(CARGO) >/dev/null || { echo "cargo (Rust 1.95 or newer) is missing: install it with rustup"; exit 1; }
	@command -v cc >/dev/null || { echo "installing gcc with apt-get (the bundled SQLite and TLS library are written in C)"; \
	  apt-get update -qq && apt-get install -y -qq gcc libc6-dev; }

need-deny:
	@test -x $(TOOLS)/bin/cargo-deny || { echo "building cargo-deny to check deny.toml (first run only)"; \
	  $(CARGO) install --quiet --debug --locked --root $(TOOLS) cargo-deny@0.20.2; }

# The tests start their own servers in temporary directories. Turning off create_main_cluster stops
# the package from starting one.
need-postgres:
	@ls /usr/lib/postgresql/*/bin/initdb >/dev/null 2>&1 || command -v initdb >/dev/null || { \
	  echo "installing postgresql with apt-get (the PostgreSQL store tests need it)"; \
	  apt-get update -qq && apt-get install -y -qq postgresql-common && \
	  sed -i 's/^#*create_main_cluster.*/create_main_cluster = false/' /etc/postgresql-common/createcluster.conf && \
	  apt-get install -y -qq postgresql; }

# Fetches Caddy for the deploy/caddy tests. The Debian package is only unpacked, because installing
# it starts a server on port 80. If it is unavailable, those tests are skipped.
need-caddy:
	@test -x $(TOOLS)/caddy || { mkdir -p $(TOOLS)/caddy-package && cd $(TOOLS)/caddy-package && \
	  { apt-get download -qq caddy || { apt-get update -qq && apt-get download -qq caddy; }; } && \
	  dpkg-deb -x caddy_*.deb . && install usr/bin/caddy ../caddy; } 2>/dev/null || \
	  echo "caddy is missing, and apt-get cannot find it: the deploy/caddy tests will not run"

# Fetches promtool for the alert rule tests. As with Caddy, the package is only unpacked.
need-promtool:
	@test -x $(TOOLS)/promtool || { mkdir -p $(TOOLS)/prometheus-package && cd $(TOOLS)/prometheus-package && \
	  { apt-get download -qq prometheus || { apt-get update -qq && apt-get download -qq prometheus; }; } && \
	  dpkg-deb -x prometheus_*.deb . && install usr/bin/promtool ../promtool; } 2>/dev/null || \
	  echo "promtool is missing, and apt-get cannot find it: the alert rules will not be tested"

# The guide's commands and the image tests use these.
need-programs:
	@for program in jq openssl curl ip objcopy; do command -v $$program >/dev/null || { \
	  echo "installing jq, openssl, curl, iproute2 and binutils with apt-get (the tests need them)"; \
	  apt-get update -qq && apt-get install -y -qq jq openssl curl iproute2 binutils; exit; }; done

need-go:
	@command -v $(GO) >/dev/null || { echo "go (1.26 or newer) is missing: the tests build kubectl with it"; exit 1; }
