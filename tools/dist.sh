#!/bin/sh
# Builds the release files of some platforms into $DIST: an archive for each, a .deb package for
# Linux, and their checksums. "make dist" calls it, and sets the variables.
#
#   tools/dist.sh linux/amd64 darwin/arm64
set -eu
cd "$(dirname "$0")/.."

: "${GO:?run make dist}" "${TAGS:?}" "${LDFLAGS:?}" "${VERSION:?}" "${DIST:?}"
: "${1:?name a platform, such as PLATFORMS=linux/amd64}"

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
umask 022

build() { "$GO" build -trimpath -tags "$TAGS" -ldflags "$LDFLAGS" -o "$1" ./cmd/paceline; }

# deb_version prints a version that dpkg accepts, and that rises from one commit to the next.
deb_version() {
	case $VERSION in
	v[0-9]*.* | [0-9]*.*)
		# 1.2.0-dev.7 and v1.2.0-rc1 sort before 1.2.0, and v1.2.0-3-gabcdef0 after it.
		echo "${VERSION#v}" | sed -E 's/-([0-9]+)-g/+\1.g/; s/-dirty$/+dirty/; s/-/~/g'
		;;
	*)
		time=$(TZ=UTC git log -1 --date=format-local:%Y%m%d%H%M%S --format=%cd 2>/dev/null || echo 0)
		echo "0.0.0~$time.$VERSION" | tr -c 'A-Za-z0-9.~\n' .
		;;
	esac
}

# The completions are printed by a binary for this machine.
build "$work/paceline"
mkdir "$work/completions"
for shell in bash zsh fish; do
	"$work/paceline" completion "$shell" >"$work/completions/paceline.$shell"
done

mkdir -p "$DIST"
rm -f "$DIST"/paceline_* "$DIST/SHA256SUMS"

for platform in "$@"; do
	os=${platform%/*} arch=${platform#*/}
	name=paceline_${VERSION}_${os}_$arch
	dir=$work/$name
	mkdir "$dir"

	(
		export GOOS="$os" GOARCH="$arch"
		build "$dir/paceline$("$GO" env GOEXE)"
		tools/licenses.sh >"$dir/THIRD_PARTY_LICENSES"
	)

	cp -R LICENSE README.md README.zh-CN.md CHANGELOG.md SECURITY.md docs deploy deploy/systemd "$work/completions" "$dir/"
	rm -r "$dir/deploy/deb" "$dir/deploy/systemd/systemd.go" "$dir/systemd/systemd.go"
	chmod -R u=rwX,go=rX "$dir"
	tar -C "$work" -czf "$DIST/$name.tar.gz" "$name"
	echo "$DIST/$name.tar.gz"

	if [ "$os" = linux ]; then
		sed 's|/usr/local/bin/paceline|/usr/bin/paceline|' deploy/systemd/paceline.service >"$dir/paceline.service"

		# For nfpm, arm7 is Debian's armhf.
		ARCHIVE=$dir DEB_VERSION=$(deb_version) DEB_ARCH=$(echo "$arch" | sed 's/^arm$/arm7/') \
			"$GO" tool -modfile=tools/nfpm/go.mod nfpm package --config deploy/deb/nfpm.yaml --packager deb --target "$DIST/$name.deb" >/dev/null
		echo "$DIST/$name.deb"
	fi

	rm -r "$dir"
done

cd "$DIST"
if command -v sha256sum >/dev/null; then
	sha256sum paceline_* >SHA256SUMS
else
	shasum -a 256 paceline_* >SHA256SUMS
fi
