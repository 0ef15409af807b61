# Tells the tests where scripts/install-test-tools.sh puts clients and servers; to be sourced.

export CNOSDB_CLIENTS_PYTHON=$HOME/.cache/cnosdb/clients/bin/python
# Last in the search path: a server that is installed on the machine comes first.
export PATH=$PATH:$HOME/.cache/cnosdb/servers/usr/bin:$HOME/.cache/cnosdb/servers/usr/sbin
# The scripts of all directories of `tests` share the harness: servers.py, node.py and clusters.py.
PYTHONPATH=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../tests/clients")${PYTHONPATH:+:$PYTHONPATH}
export PYTHONPATH
# Maven's libraries, in a directory for each POM, and the compiled programs of tests/drivers.
export CNOSDB_JARS=$HOME/.cache/cnosdb/jars CNOSDB_DRIVERS=$HOME/.cache/cnosdb/drivers
