# The things one does with this repository. Long steps show their progress.
.PHONY: run dev cluster test release print-target-dir

# Builds and starts the database: singleton, data in ./data, loopback. Prints how to connect.
run:
	@scripts/run.sh

# The same with the debug build: it builds sooner and runs slower. `make test` uses this build too.
dev:
	@scripts/run.sh dev

# Builds and starts three nodes of one cluster on loopback; Ctrl-C stops them.
cluster:
	@scripts/cluster.sh

# Lists and installs what the tests need, then runs them.
test:
	@scripts/test.sh

# Builds the release binaries, and links the client as ./cnosdb-cli.
release:
	@scripts/build.sh

print-target-dir:
	@echo "$${CARGO_TARGET_DIR:-$$HOME/.cache/cnosdb/target}"
