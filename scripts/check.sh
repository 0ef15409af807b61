#!/usr/bin/env bash
# The quick check before a commit: the format, and that all code builds without a warning of clippy.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/env.sh
cargo fmt --all --check
cargo clippy --locked --workspace --all-targets -- -D warnings
