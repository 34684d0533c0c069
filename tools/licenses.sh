#!/bin/sh
# Prints the licenses and notices of Go and of every module that is linked into paceline for
# $GOOS and $GOARCH. It fails if a module has none.
set -eu
cd "$(dirname "$0")/.."

go=${GO:-go}
modules=$("$go" list -deps -tags "${TAGS:-nomsgpack}" \
	-f '{{with .Module}}{{if not .Main}}{{.Path}} {{.Version}} {{.Dir}}{{end}}{{end}}' ./cmd/paceline)

# Debian's and Homebrew's Go keep the license outside GOROOT. That of golang.org/x/sys is the same.
goroot=$("$go" env GOROOT)
[ -f "$goroot/LICENSE" ] || goroot=$("$go" list -m -f '{{.Dir}}' golang.org/x/sys)

echo "Paceline contains the following software. The source code of each module, at the version"
echo "named here, is available with: go mod download MODULE@VERSION"

printf '%s\n' "go $("$go" env GOVERSION) $goroot" "$modules" | LC_ALL=C sort -u | while read -r module version dir; do
	[ -n "$module" ] || continue

	files=$(find "$dir/" -maxdepth 1 -type f \
		\( -iname 'licen[cs]e*' -o -iname 'copying*' -o -iname 'notice*' -o -iname 'patents*' \) ! -name '*.go' | LC_ALL=C sort)
	if [ -z "$files" ]; then
		echo "$module has no license file in $dir" >&2
		exit 1
	fi

	echo "$files" | while read -r file; do
		printf '\n======== %s %s: %s\n\n' "$module" "$version" "${file##*/}"
		cat "$file"
	done
done
