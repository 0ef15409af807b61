#!/usr/bin/env bash
# Runs ruff on the Python files that pyproject.toml does not exempt, and mypy on those of them that are not tests.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/packages.sh
lint=$HOME/.cache/cnosdb/lint

pinned=$(python3 -c 'import tomllib; print(*tomllib.load(open("pyproject.toml", "rb"))["dependency-groups"]["lint"])')
if [ "$(cat "$lint/pinned" 2>/dev/null)" != "$pinned" ]; then
  echo "Installing $pinned into $lint…"
  make_venv "$lint"
  # shellcheck disable=SC2086 # One argument for each package.
  "$lint/bin/pip" install --quiet $pinned
  echo "$pinned" >"$lint/pinned"
fi

"$lint/bin/ruff" check --no-cache

files=$("$lint/bin/ruff" check --no-cache --show-files)
checked=0
while read -r file; do
  file=$(realpath --relative-to=. "$file")
  if [[ $file == *.py && /$file != */tests/* ]]; then
    # One by one, because scripts in different directories may have the same name.
    "$lint/bin/mypy" --cache-dir "$lint/mypy-cache" "$file"
    checked=$((checked + 1))
  fi
done <<<"$files"
echo "mypy checked $checked files."
