#!/bin/sh
# Installs Paceline on a machine of a node pool, and starts its node.
set -eu
version=$1 url=$2 instance_user=$3
umask 022
PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin

fail() {
  echo "paceline-install: $*" >&2
  exit 1
}

is_installed() {
  case $(paceline version 2>/dev/null) in
  "paceline $version "*) return 0 ;;
  esac
  return 1
}

fetch() {
  curl --fail --silent --show-error --location --proto-redir =https --connect-timeout 10 --max-time 300 \
    --retry 8 --retry-connrefused --output "$1" "$url/$1"
}

download() {
  case $(uname -m) in
  x86_64) arch=amd64 ;;
  aarch64) arch=arm64 ;;
  arm*) arch=arm ;;
  *) fail "there is no build for $(uname -m)" ;;
  esac
  name=paceline_${version}_linux_$arch

  work=$(mktemp -d -p /var/tmp)
  trap 'rm -rf "$work"' EXIT
  cd "$work"

  fetch SHA256SUMS
  fetch "$name.tar.gz"
  grep -F " $name.tar.gz" SHA256SUMS | sha256sum -c - || fail "$name.tar.gz does not match SHA256SUMS"
  tar -xzf "$name.tar.gz"

  install -m 755 "$name/paceline" /usr/local/bin/paceline
  install -D -m 644 "$name/systemd/paceline.service" /etc/systemd/system/paceline.service
  install -D -m 644 "$name/systemd/paceline.tmpfiles" /etc/tmpfiles.d/paceline.conf
}

add_user() {
  getent passwd "$1" >/dev/null || useradd --system --user-group --home-dir "$2" --shell /usr/sbin/nologin "$1"
}

if ! is_installed; then
  [ -n "$url" ] || fail "the image lacks Paceline $version, and the leader has no --pool-download-url"
  download
  is_installed || fail "the downloaded binary is not version $version"
fi

add_user paceline /var/lib/paceline
chown -R paceline:paceline /var/lib/paceline
chmod 700 /var/lib/paceline
install -d -m 700 /var/cache/paceline

if grep -qx 'docker: "true"' /var/lib/paceline/agent.yaml; then
  usermod -aG docker paceline || fail "the leader runs with --docker, but the image lacks Docker"
fi

# Only root can run instances as another user. These are the rights of root.conf, which an image may lack.
if [ -n "$instance_user" ]; then
  case $instance_user in
  [0-9]*) ;;
  *) add_user "${instance_user%%:*}" /nonexistent ;;
  esac

  mkdir -p /etc/systemd/system/paceline.service.d
  printf '%s\n' '[Service]' User=root Group=root StateDirectoryMode=0711 AmbientCapabilities=CAP_SETUID \
    'CapabilityBoundingSet=CAP_SETUID CAP_SETGID CAP_CHOWN CAP_FOWNER CAP_FSETID CAP_KILL CAP_DAC_OVERRIDE' RestrictSUIDSGID=no \
    >/etc/systemd/system/paceline.service.d/instance-user.conf
fi

mkdir -p /etc/paceline
printf '\nPACELINE_CONFIG=/var/lib/paceline/agent.yaml\n' >>/etc/paceline/paceline.env
chmod 600 /etc/paceline/paceline.env

systemctl daemon-reload
systemctl enable paceline
systemctl start paceline
