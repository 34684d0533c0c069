#!/bin/sh
# Prints the path of a minimal Debian system with systemd, for the tests of the unit and the package.
# The first call builds it with debootstrap, which needs root and a Debian mirror (DEBIAN_MIRROR).
# Further arguments are packages to add.
#
#   tools/debian-root.sh bookworm
#   tools/debian-root.sh bookworm docker.io python3
set -eu

suite=${1:?name a Debian release, such as bookworm}
root=${XDG_CACHE_HOME:-$HOME/.cache}/paceline/debian/$(echo "$*" | tr ' ' +)
shift
mkdir -p "$(dirname "$root")"

exec 9>"$root.lock"
flock 9

if [ ! -d "$root" ]; then
	rm -rf --one-file-system "$root.new"

	# In a mount namespace of its own, an interrupted debootstrap leaves no mounts behind.
	if ! unshare --mount nice debootstrap --variant=minbase --include="$(echo systemd "$@" | tr ' ' ,)" \
		"$suite" "$root.new" ${DEBIAN_MIRROR:+"$DEBIAN_MIRROR"} >"$root.log" 2>&1; then
		tail -n 5 "$root.log" >&2
		echo "debootstrap failed; its output is in $root.log" >&2
		exit 1
	fi

	rm -f "$root.new"/var/cache/apt/archives/*.deb
	mv "$root.new" "$root"
fi

echo "$root"
