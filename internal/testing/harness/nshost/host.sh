#!/usr/bin/env bash
# Usage: host.sh NAME DIR BINARY CGROUP TEXT-OF-SYSTEMCTL
#
# Is the first process of new network, mount, PID and UTS namespaces, and makes them a machine on
# which Docker runs and Paceline's package is installed. All that the machine writes is below DIR.
set -euo pipefail

name=$1 dir=$2 binary=$3 cgroup=$4 systemctl=$5

hostname "$name"
mount --make-rprivate /
mount -t proc proc /proc
mount -t tmpfs -o mode=755 tmpfs /run # which hides the sockets of the real machine's engine
mount -t tmpfs tmpfs /dev/shm

# sysfs shows the network of whoever mounted it.
mkdir /run/cgroups
mount --rbind /sys/fs/cgroup /run/cgroups
mount -t sysfs sysfs /sys
mount --move /run/cgroups /sys/fs/cgroup

mkdir -p "$dir"/{etc,etc-work,lib,opt,sbin}
install "$binary" "$dir/sbin/paceline"
mount -t overlay -o "lowerdir=/etc,upperdir=$dir/etc,workdir=$dir/etc-work" overlay /etc
mount --bind "$dir/lib" /var/lib
mount --bind "$dir/opt" /opt
mount --bind "$dir/sbin" /usr/local/sbin
rm -rf /etc/docker /etc/paceline /etc/hosts /etc/resolv.conf
printf '127.0.0.1 localhost %s\n10.0.0.254 example.com\n10.0.0.1 shop.example.com cart.example.com\n' "$name" >/etc/hosts
echo 'nameserver 127.0.0.1' >/etc/resolv.conf

echo "$systemctl" >/usr/local/sbin/systemctl
cat >/usr/local/sbin/start-docker <<END
#!/bin/sh
dockerd --cgroup-parent '$cgroup' --exec-opt native.cgroupdriver=cgroupfs --log-level warn >>'$dir-engine.log' 2>&1 </dev/null &
END
chmod 755 /usr/local/sbin/{systemctl,start-docker}
ln -s /usr/bin/env /usr/local/sbin/sudo
mkdir /etc/paceline
getent group docker >/dev/null || groupadd --system docker
getent passwd paceline >/dev/null || useradd --system --user-group --home-dir /var/lib/paceline paceline

ip link set lo up
start-docker

# As the first process, bash reaps orphans while it waits. Its input ends with the program that has started it.
cat <&0 >/dev/null &
wait
