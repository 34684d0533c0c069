#!/usr/bin/env bash
# Installs the Debian packages of packages.txt that are missing. Without root or apt-get,
# it names them and fails. It never removes a package, such as a Node.js from another source.
set -euo pipefail

missing=()
while read -r package; do
  [[ $(dpkg-query -W -f '${db:Status-Status}' "$package" 2>/dev/null) == installed ]] || missing+=("$package")
done <"$(dirname "$0")/packages.txt"

if ((${#missing[@]} == 0)); then
  exit 0
fi

if ((EUID != 0)) || ! command -v apt-get >/dev/null; then
  echo "the Redis clients need Debian's packages; as root, run: apt-get install ${missing[*]}" >&2
  exit 1
fi

echo "installing ${missing[*]}"
timeout 120 apt-get update -qq || true # the lists on disk may do
DEBIAN_FRONTEND=noninteractive timeout 600 apt-get install -qq --no-remove --no-install-recommends "${missing[@]}"
