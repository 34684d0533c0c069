#!/usr/bin/env bash
# Installs the Debian packages that the suite needs and that are missing. Without root or
# apt-get, it names them and fails. It never removes a package, such as a Node.js from
# another source.
set -euo pipefail

missing=()

# need PACKAGE FILE notes a package unless its file exists.
need() { [[ -e $2 ]] || missing+=("$1"); }

# need_module PACKAGE MODULE notes a package unless Debian's Python has its module.
need_module() { /usr/bin/python3 -c "import $2" 2>/dev/null || missing+=("$1"); }

need bind9-dnsutils /usr/bin/dig
need caddy /usr/bin/caddy
need curl /usr/bin/curl
need e2fsprogs /usr/sbin/mkfs.ext4
need haproxy /usr/sbin/haproxy
need iproute2 /usr/sbin/ip
need iptables /usr/sbin/iptables
need mariadb-client /usr/bin/mariadb-dump
need mariadb-server-core /usr/sbin/mariadbd # unlike mariadb-server, it has no service
need nftables /usr/sbin/nft
need nginx /usr/sbin/nginx
need nodejs /usr/bin/node
need node-ws /usr/share/nodejs/ws
need openssl /usr/bin/openssl
need php8.2-cli /usr/bin/php
need php8.2-fpm /usr/sbin/php-fpm8.2
need postgresql-15 /usr/lib/postgresql/15/bin/postgres
need prometheus /usr/bin/prometheus
need redis-server /usr/bin/redis-server
need wireguard-go /usr/bin/wireguard-go
need wireguard-tools /usr/bin/wg-quick
need_module gunicorn gunicorn
need_module python3-django django
need_module python3-grpc-tools grpc_tools.protoc
need_module python3-grpcio grpc
need_module python3-protobuf google.protobuf
need_module python3-psycopg2 psycopg2
need_module python3-venv ensurepip

if ((${#missing[@]} == 0)); then
  exit 0
fi

if ((EUID != 0)) || ! command -v apt-get >/dev/null; then
  echo "the applications need Debian's packages; as root, run: apt-get install ${missing[*]}" >&2
  exit 1
fi

temporary=()
trap 'rm -f "${temporary[@]}"' EXIT

# Debian would start the servers of these packages. A policy that exists is the administrator's.
policy=/usr/sbin/policy-rc.d
if [[ ! -e $policy && ! -L $policy ]]; then
  temporary+=("$policy")
  printf '#!/bin/sh\nexit 101\n' >"$policy"
  chmod +x "$policy"
fi

# It would also create a database for the system. Those that exist stay as they are.
if [[ " ${missing[*]} " == *" postgresql-15 "* ]]; then
  settings=/etc/postgresql-common/createcluster.d/paceline-tests.conf
  temporary+=("$settings")
  mkdir -p "${settings%/*}"
  echo 'create_main_cluster = false' >"$settings"
fi

echo "installing ${missing[*]}"
timeout 120 apt-get update -qq || true # the lists on disk may do
DEBIAN_FRONTEND=noninteractive timeout 600 apt-get install -qq --no-remove --no-install-recommends "${missing[@]}"
