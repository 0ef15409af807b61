# The things one does with this repository. Long steps show their progress.
.PHONY: run dev cluster dev-cluster test test-all release print-target-dir

# Builds and starts the database: singleton, data in ./data, loopback. Prints how to connect.
run:
	@scripts/run.sh

# The same with the debug build: it builds sooner and runs slower. `make test` uses this build too.
dev:
	@scripts/run.sh dev

# Builds and starts three nodes of one cluster on loopback; Ctrl-C stops them.
cluster:
	@scripts/cluster.sh

# The same with the debug build.
dev-cluster:
	@scripts/cluster.sh dev

# Runs the core tests: storage, the catalog, replication, SQL and three nodes. They need only what the build needs.
test:
	@scripts/test.sh core

# Runs all tests. It first lists and installs the clients, servers and browser that they need.
test-all:
	@scripts/test.sh

# Builds the release binaries, and links the client as ./cnosdb-cli.
release:
	@scripts/build.sh

print-target-dir:
	@echo "$${CARGO_TARGET_DIR:-$$HOME/.cache/cnosdb/target}"
