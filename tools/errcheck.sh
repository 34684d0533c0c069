#!/bin/sh
# Lists errors that are dropped without a word, and fails if there are any. A
# line that says why it is right to drop one is accepted:
#	defer f.Close() //nolint:errcheck // only read
set -eu
out=$(go tool -modfile=tools/go.mod errcheck -tags nomsgpack -ignoretests -exclude tools/errcheck.txt ./... 2>&1) && exit 0
left=$(printf '%s\n' "$out" | grep -v -e '//nolint:errcheck // [a-z]' -e '^go: downloading ' || true)
[ -z "$left" ] && exit 0
printf '%s\n' "$left"
exit 1
