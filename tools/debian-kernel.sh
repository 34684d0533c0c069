#!/bin/sh
# Prints the path of a Debian kernel for amd64 that boots a root of tools/debian-root.sh in QEMU,
# from an NVMe disk and without an initrd. The first call downloads it.
#
#   tools/debian-kernel.sh trixie
set -eu

root=$("$(dirname "$0")/debian-root.sh" "$@")
kernel=$root.vmlinuz

if [ ! -f "$kernel" ]; then
	work=$(mktemp -d)
	trap 'rm -rf "$work"' EXIT
	cd "$work"

	mkdir -p lists/partial
	set -- -o "Dir=$root" -o "Dir::Cache=$work" -o "Dir::State::Lists=$work/lists" -o APT::Sandbox::User=root
	apt-get "$@" -qq update >&2
	package=$(apt-cache "$@" depends linux-image-cloud-amd64 | awk '/Depends: linux-image/ {print $2}')
	apt-get "$@" -qq download "$package" >&2

	dpkg-deb --fsys-tarfile ./*.deb | tar -x --wildcards './boot/*'
	mv boot/vmlinuz-* "$kernel"
fi

echo "$kernel"
