#!/usr/bin/env bash
# Usage: server.sh NAME IP GATEWAY DIR ROOT ARCHIVE CGROUP
#
# Is the first process of new network, mount and PID namespaces, and boots the Debian system ROOT in them.
# All that the machine writes is below DIR, and is there again at the next boot.
set -euo pipefail

name=$1 ip=$2 gateway=$3 dir=$4 lower=$5 archive=$6 cgroup=$7
root=$dir/root
umask 022

# provision does what a provider does to the image of a new server.
provision() {
  echo "$name" >etc/hostname
  printf '127.0.0.1 localhost\n127.0.1.1 %s\n' "$name" >etc/hosts
  echo "nameserver $gateway" >etc/resolv.conf
  tr -d - </proc/sys/kernel/random/uuid >etc/machine-id
  rm etc/ssh/ssh_host_*
  chroot . ssh-keygen -q -t ed25519 -N '' -f /etc/ssh/ssh_host_ed25519_key

  printf '[Match]\nName=eth0\n[Network]\nAddress=%s/24\nGateway=%s\nLinkLocalAddressing=no\n' "$ip" "$gateway" >etc/systemd/network/eth0.network
  chroot . systemctl --quiet enable systemd-networkd
  chroot . systemctl --quiet mask console-getty.service apt-daily.timer apt-daily-upgrade.timer
  echo ForwardToConsole=yes >>etc/systemd/journald.conf

  echo 'deb [trusted=yes] file:/srv/archive ./' >etc/apt/sources.list
  echo force-unsafe-io >etc/dpkg/dpkg.cfg.d/unsafe-io
  rm -f var/lib/apt/lists/*_*
}

mount --make-rprivate /
mount -t proc proc /proc
mount -t tmpfs tmpfs /run

mkdir -p "$dir"/{disk,work,docker,root}
mount -t overlay -o "lowerdir=$lower,upperdir=$dir/disk,workdir=$dir/work" overlay "$root"
if [[ ! -e $dir/disk/etc/hostname ]]; then
  (cd "$root" && provision)
fi

# The machine gets a new group of cgroup v2 as its root, also where the real one uses version 1.
group=$(findmnt -n -t cgroup2 -o TARGET | head -n 1)/$cgroup
if [[ -d $group ]]; then
  find "$group" -depth -type d -exec rmdir {} +
fi
mkdir -p "$group"

# Docker's layers cannot be on an overlay, so they have a directory of their own.
(
  echo 0 >"$group/cgroup.procs"
  exec unshare --cgroup --pid --fork --mount-proc --kill-child \
    sh -ec 'mount -t tmpfs tmpfs /sys/fs/cgroup; mount -t cgroup2 cgroup2 /sys/fs/cgroup; exec "$@"' - \
    env SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1 systemd-nspawn --quiet --boot --directory "$root" --machine "$name" \
    --register=no --keep-unit --network-namespace-path=/proc/1/ns/net --link-journal=no --resolv-conf=off --console=read-only \
    --bind-ro="$archive:/srv/archive" --bind="$dir/docker:/var/lib/docker" --capability=CAP_NET_ADMIN,CAP_BPF \
    --system-call-filter='@keyring bpf landlock_create_ruleset landlock_add_rule landlock_restrict_self' -- systemd.show_status=false
) &

# The machine ends when it powers itself off, or with the program that has started it, which holds this input.
cat <&0 >/dev/null &
wait -n
