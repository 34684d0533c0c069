#!/bin/sh
# Prints the path of a folder from which a root of tools/debian-root.sh can install packages without a network,
# with the source "deb [trusted=yes] file:FOLDER ./". The first call downloads them and their dependencies.
#
#   tools/debian-archive.sh "$(tools/debian-root.sh bookworm)" docker.io python3
set -eu

root=${1:?name a root of debian-root.sh}
shift
archive=$root.archive-$(echo "$*" | cksum | cut -d ' ' -f 1)

exec 9>"$archive.lock"
flock 9

if [ ! -d "$archive" ]; then
	work=$archive.new
	rm -rf "$work"
	mkdir -p "$work/lists/partial" "$work/archives/partial" "$work/archive"
	cd "$work/archive"

	apt() { apt-get -qq -o "Dir=$root" -o "Dir::Cache=$work" -o "Dir::State::Lists=$work/lists" -o APT::Sandbox::User=root -o Debug::NoLocking=true "$@" >&2; }
	apt update
	apt install --download-only --no-install-recommends "$@"

	# Each machine of each test unpacks the packages, so they are stored without compression.
	for package in "$work"/archives/*.deb; do
		file=$(dpkg-deb --field "$package" Package).deb
		dpkg-deb --raw-extract "$package" "$work/files"
		dpkg-deb -Znone --build "$work/files" "$file" >/dev/null
		rm -rf "$work/files"

		dpkg-deb --field "$file"
		printf 'Filename: ./%s\nSize: %s\nSHA256: %s\n\n' "$file" "$(stat -c %s "$file")" "$(sha256sum <"$file" | cut -d ' ' -f 1)"
	done >Packages

	chmod -R a+rX .
	mv "$work/archive" "$archive"
	rm -rf "$work"
fi

echo "$archive"
