#!/usr/bin/env bash
# Usage: unpack.sh CACHE IMAGE...
#
# Writes CACHE/IMAGE.tar with the files of the Debian packages in IMAGE/packages, and of those
# that they depend on and the base lacks. Nothing is installed, and no script of a package runs.
# An archive is kept until this script or its list changes.
set -euo pipefail

here=$(dirname "$(realpath "$0")")
cache=$1
shift

# Packages that only maintainer scripts and unused features need.
unneeded='^(adduser|apache2.*|debconf|dpkg|init-system-helpers|libapache2.*|libllvm.*|libperl.*|libz3.*|locales|logrotate|passwd|perl.*|ucf|usrmerge|cron.*|systemd.*|iproute2)$'

# closure LIST prints the packages that an empty system needs for those of a list. Python is left out, unless the list names it.
closure() {
  local unneeded=$unneeded
  grep -qw python3 "$1" || unneeded+='|^(lib)?python3'

  xargs -a "$1" apt-get install --simulate --no-install-recommends -o Dir::State::status=/dev/null -o Dir::Cache::pkgcache= |
    awk '$1 == "Inst" { print $2 }' | grep -Ev "$unneeded" | sort
}

unpack() {
  local image=$1 work=$2 packages deb dir

  packages=$(closure "$here/$image/packages")
  if [[ $image != base ]]; then
    packages=$(comm -23 <(echo "$packages") <(closure "$here/base/packages"))
  fi
  (cd "$work" && xargs timeout 600 apt-get download -qq -o APT::Sandbox::User=root <<<"$packages")

  for dir in bin sbin lib lib64; do
    mkdir -p "$work/root/usr/$dir"
    ln -s "usr/$dir" "$work/root/$dir"
  done
  for deb in "$work"/*.deb; do
    dpkg-deb --fsys-tarfile "$deb" |
      tar -x -C "$work/root" --keep-directory-symlink --exclude=./usr/share/{doc,man,info,locale}
  done

  tar -c -C "$work/root" -f "$work/$image.tar" .
  mv "$work/$image.tar" "$cache/$image.tar"
}

umask 022
mkdir -p "$cache"
exec 9>"$cache/lock"
flock 9

for image in "$@"; do
  stamp=$(cat "$0" "$here/base/packages" "$here/$image/packages" | sha256sum)
  if [[ -e $cache/$image.tar && $(cat "$cache/$image.stamp" 2>/dev/null) == "$stamp" ]]; then
    continue
  fi

  echo "unpacking the packages of the image $image"
  rm -rf "$cache/work"
  mkdir "$cache/work"
  unpack "$image" "$cache/work"
  rm -rf "$cache/work"
  echo "$stamp" >"$cache/$image.stamp"
done
