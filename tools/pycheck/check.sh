#!/usr/bin/env bash
# Lints every Python file with flake8, and type-checks those that are not tests with mypy.
# With --installed, it only reports in its exit status whether the tools are there.
set -euo pipefail
cd "$(dirname "$0")/../.."

readonly CONFIG=tools/pycheck/setup.cfg
readonly TESTS='^e2e/|(^|/)testdata/|(^|/)test_[^/]*\.py$|_test\.py$'
# mypy refuses two modules with one name, and these files replace those of another starter.
readonly REPLACEMENTS='^cmd/app/starter/files/chat/'
readonly FLAKE8=/usr/bin/flake8
readonly MYPY=/usr/bin/mypy

installed() { [[ -x $FLAKE8 && -x $MYPY ]]; }

# list_files includes files that are not committed yet, and leaves out deleted ones.
list_files() {
  local file
  git ls-files -z -co --exclude-standard '*.py' | while IFS= read -r -d '' file; do
    if [[ -f $file ]]; then echo "$file"; fi
  done
}

check_types() { xargs -r -d '\n' "$MYPY" --config-file "$CONFIG"; }

if [[ ${1:-} == --installed ]]; then
  installed
  exit
fi

if ! installed; then
  echo "flake8 or mypy is missing; on Debian: apt-get install flake8 mypy" >&2
  exit 1
fi

mapfile -t linted < <(list_files)
mapfile -t typed < <(list_files | grep -vE "$TESTS")

failed=0
if ((${#linted[@]} > 0)); then
  "$FLAKE8" --config "$CONFIG" "${linted[@]}" || failed=1
fi
check_types < <(printf '%s\n' "${typed[@]}" | grep . | grep -vE "$REPLACEMENTS") || failed=1
check_types < <(printf '%s\n' "${typed[@]}" | grep -E "$REPLACEMENTS") || failed=1

echo "Python files: ${#linted[@]} linted, ${#typed[@]} type-checked"
exit "$failed"
