#!/usr/bin/env bash
# Lints every JavaScript file that is not in exempt.txt, and type-checks those that
# are not tests against their JSDoc types. With --installed, it only reports in its
# exit status whether the tools are there.
#
# Types of exempt modules are inferred, so an empty list in one is never[]. Declare
# what you expect:
#	/** @type {Group[]} */
#	const groups = state.groups
set -euo pipefail
cd "$(dirname "$0")/../.."

readonly HERE=tools/jscheck
readonly EXEMPT=$HERE/exempt.txt
readonly TESTS='^e2e/|(^|/)testdata/|[._]test\.[cm]?js$'

# Only Debian's own build of Node.js looks for modules here without being told.
export NODE_PATH=/usr/share/nodejs
readonly ESLINT=$NODE_PATH/eslint/bin/eslint.js
readonly TSC=$NODE_PATH/typescript/bin/tsc
readonly NODE=/usr/bin/node

installed() { [[ -x $NODE && -f $ESLINT && -f $TSC ]]; }

list_exempt() { sed '/^#/d; /^$/d' "$EXEMPT"; }

# list_files includes files that are not committed yet, and leaves out deleted ones.
list_files() {
  local file
  git ls-files -z -co --exclude-standard '*.js' '*.mjs' '*.cjs' | while IFS= read -r -d '' file; do
    if [[ -f $file ]]; then echo "$file"; fi
  done
}

# reject_exemptions REASON reports each file on its input, and fails if there is one.
reject_exemptions() {
  ! sed "s|.*|$EXEMPT: & $1|" | grep .
}

check_exemptions() {
  local commit status=0
  commit=$(sed -n 's/^# commit //p' "$EXEMPT")

  reject_exemptions "does not exist; remove the line" < <(list_exempt | grep -vxFf <(list_files)) || status=1

  if [[ $(git rev-parse --is-shallow-repository) == true ]]; then
    echo "note: this is a shallow clone, so $EXEMPT is not compared with its history"
    return "$status"
  fi

  reject_exemptions "is new, and cannot be exempt" \
    < <(list_exempt | grep -vxFf <(git ls-tree -r --name-only "$commit")) || status=1
  reject_exemptions "was removed from the list, and cannot return" \
    < <(list_exempt | grep -xFf <(git log -p --no-color --format= -- "$EXEMPT" | sed -n 's/^-//p')) || status=1

  return "$status"
}

lint() {
  (($# > 0)) || return 0

  # The default output format needs packages that eslint only recommends.
  "$NODE" "$ESLINT" --no-eslintrc --no-ignore --config "$HERE/eslintrc.json" --format unix --max-warnings 0 "$@"
}

# tsc also checks what a file imports, so it runs on a copy in which the exempt files opt out.
check_types() {
  (($# > 0)) || return 0

  local file
  list_files | xargs -d '\n' cp --parents -t "$scratch" "$HERE"/*.d.ts || return
  list_exempt | while IFS= read -r file; do
    if [[ -f $file ]]; then sed -i '1i // @ts-nocheck' "$scratch/$file"; fi
  done

  (cd "$scratch" && "$NODE" "$TSC" --allowJs --checkJs --strict --noEmit --skipLibCheck --pretty false \
    --target es2022 --module es2022 --moduleResolution node --typeRoots none "$HERE"/*.d.ts "$@")
}

if [[ ${1:-} == --installed ]]; then
  installed
  exit
fi

if ! installed; then
  echo "eslint or TypeScript is missing; on Debian: apt-get install eslint node-typescript" >&2
  exit 1
fi

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

mapfile -t linted < <(list_files | grep -vxFf <(list_exempt))
mapfile -t typed < <(list_files | grep -vxFf <(list_exempt) | grep -vE "$TESTS")

failed=0
check_exemptions || failed=1
lint "${linted[@]}" || failed=1
check_types "${typed[@]}" || failed=1

echo "JavaScript files: ${#linted[@]} linted, ${#typed[@]} type-checked, $(list_exempt | wc -l) exempt"
exit "$failed"
