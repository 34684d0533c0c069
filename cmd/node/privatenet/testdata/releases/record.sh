#!/bin/sh
# Records the files that a release's `network setup` writes, for TestNetworksOfReleases. As root, on Linux:
#   cmd/node/privatenet/testdata/releases/record.sh BINARY 0.9.0
# The binary runs in its own mount and network namespaces, with an empty /etc, and with stubs for the programs that it calls.
# The recorded WireGuard key protects nothing.
set -eu

binary=$(realpath "$1")
release=$2
here=$(cd "$(dirname "$0")" && pwd)
stubs=$(mktemp -d)
trap 'rm -rf "$stubs"' EXIT

cat >"$stubs/stub" <<'END'
#!/bin/sh
case "${0##*/} $*" in
"ip -json address") echo "[{\"ifname\": \"eth0\", \"addr_info\": [{\"local\": \"$ADDRESS\"}]}]" ;;
"ip -json -4 route"*) echo '[]' ;;
"ss "*) echo 'tcp LISTEN 0 0 *:22222 *:* users:(("sshd",pid=7,fd=3))' ;;
"ip link show"* | "nft list"*) exit 1 ;;
esac
END
chmod +x "$stubs/stub"
for program in ip ss nft wg wg-quick modprobe systemctl; do
  ln -s stub "$stubs/$program"
done

# record sets up the machine with the first address, and keeps its /etc under a name.
record() {
  etc=$here/$release-$1/etc
  shift
  mkdir -p "$etc/systemd/system"
  ADDRESS=$1 PATH=$stubs:$PATH unshare --mount --net sh -ec '
    mount --bind "$0" /etc
    mount -t tmpfs none /run
    mkdir -p /run/systemd/system
    exec "$@"' "$etc" "$binary" network setup --instance-user 999:999 --instance-ports 21000-21999 --open 8443 "$@"
  sed -i "s|$stubs|/usr/sbin|" "$etc"/systemd/system/*.service "$etc"/systemd/system/*.d/*.conf
}

record wireguard 203.0.113.1 2001:db8::2=3p7bfXt9wbTTW2HC7OQ1Nz+DQ8hbeGdNrfx+FG+IK08= --subnet 10.99.0.0/16 --wireguard-port 51999
record private 10.0.0.1 10.0.0.2 10.1.0.0/24
