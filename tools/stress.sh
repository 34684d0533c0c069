#!/usr/bin/env bash
# Runs the tests that a change has added or touched many times, beside a busy loop.
#
#   tools/stress.sh BASE COUNT [FLAG OF GO TEST...]
#
# The change is everything since the commit BASE, whether it is committed or not.
set -euo pipefail
cd "$(dirname "$0")/.."

readonly BASE=$1 COUNT=$2
shift 2
readonly TEST_FILES=('*_test.go' ':!*/testdata/*')

# Git's own rule would also begin a function at an unindented line of a raw string.
readonly DECLARATION='^(func|type|var|const) '

# changed_code FILE prints the whole of each function that the change touches.
changed_code() {
  if git cat-file -e "$BASE:$1" 2>/dev/null; then
    git -c diff.default.xfuncname="$DECLARATION" diff --no-color --no-ext-diff --unified=0 --function-context "$BASE" -- "$1" | sed -n 's/^[ +]//p'
  else
    cat "$1"
  fi
}

# touched_tests prints a line for each test: its directory and its name.
touched_tests() {
  local file
  {
    git diff --name-only --no-renames --diff-filter=d "$BASE" -- "${TEST_FILES[@]}"
    git ls-files --others --exclude-standard -- "${TEST_FILES[@]}"
  } | while read -r file; do
    changed_code "$file" | sed -nE "s|^func (Test[[:alnum:]_]*)\(.*testing\.T\).*|$(dirname "$file") \1|p"
  done
}

git rev-parse --verify --quiet "$BASE^{commit}" >/dev/null || {
  echo "there is no commit \"$BASE\"; name the one before your change, as in: make stress BASE=HEAD~3" >&2
  exit 2
}

tests=$(touched_tests)
if [[ -z $tests ]]; then
  echo "no test has changed since $BASE; for an earlier commit, run: make stress BASE=HEAD~3"
  exit 0
fi

# The loop also ends if this script is killed.
while kill -0 $$ 2>/dev/null; do :; done &
trap "kill $!" EXIT

status=0
for dir in $(cut -d ' ' -f 1 <<<"$tests" | sort -u); do
  names=$(awk -v dir="$dir" '$1 == dir {print $2}' <<<"$tests" | paste -s -d '|' -)
  echo "$dir, $COUNT times: ${names//|/ }"
  # Unlike go test, testsum fails if all of these tests are skipped.
  (cd "$dir" && "$OLDPWD/bin/testsum" -skips -- -count "$COUNT" -run "^($names)\$" "$@" .) || status=1
done
exit "$status"
