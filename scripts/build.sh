#!/usr/bin/env bash
# Builds the release binaries, shows the progress, and links the client as ./cnosdb-cli.
set -euo pipefail
cd "$(dirname "$0")/.."

# Copies cargo's messages, with the steps done and the time spent before each crate's line.
# One crate can take minutes, so after half a minute of silence it names those in progress.
show_progress() {
  local line status steps='' crates='' bar='^ *Building \[.*\] +([0-9]+/[0-9]+):? *(.*[^ ])?'
  SECONDS=0
  while true; do
    status=0
    IFS= read -r -t 30 line || status=$?
    if ((status > 128)); then
      echo "[$steps$((SECONDS / 60)) min] Still working${crates:+ on $crates}"
    elif ((status != 0)); then
      return 0
    elif [[ $line =~ $bar ]]; then
      steps="${BASH_REMATCH[1]}, " crates=${BASH_REMATCH[2]}
    elif [[ $line =~ ^\ *(Compiling\ [^ ]+) ]]; then
      echo "[$steps$((SECONDS / 60)) min] ${BASH_REMATCH[1]}"
    elif [[ $line == *[^\ ]* ]]; then
      printf '%s\n' "$line"
    fi
  done
}

echo "Building the server (cnosdb) and the client (cnosdb-cli) with optimizations."
echo "The first build takes about an hour on two cores; later ones compile only what has changed."
. scripts/env.sh
# Cargo ends each state of its progress bar with a carriage return.
CARGO_TERM_COLOR=never CARGO_TERM_PROGRESS_WHEN=always CARGO_TERM_PROGRESS_WIDTH=120 \
  cargo build --release --locked --workspace --bins 2>&1 | stdbuf -oL tr '\r' '\n' | show_progress
ln -sfn "$(realpath "$CARGO_TARGET_DIR/release/cnosdb-cli")" cnosdb-cli
echo "The binaries are in $CARGO_TARGET_DIR/release; ./cnosdb-cli links to the client."
