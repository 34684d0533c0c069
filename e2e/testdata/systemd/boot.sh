# Boots a Debian root with check.service as its only purpose. It runs in namespaces of its own.
#
#   boot.sh container|emulator ROOT DIR [KERNEL]
set -eu
kind=$1 root=$2 dir=$3 kernel=$4

# In memory, so that the cached root stays as it is, whatever file system DIR is on.
mkdir "$dir/layers" "$dir/root"
mount -t tmpfs tmpfs "$dir/layers"
mkdir "$dir/layers/new" "$dir/layers/work"
mount -t overlay -o "lowerdir=$root,upperdir=$dir/layers/new,workdir=$dir/layers/work" overlay "$dir/root"

cp -R "$dir/check" "$dir/root/check"
chmod -R a+rX "$dir/root/check"
cp "$dir/check/check.service" "$dir/root/etc/systemd/system/"
echo debian >"$dir/root/etc/hostname"
options="systemd.unit=check.service systemd.show_status=false"

if [ "$kind" = emulator ]; then
	mke2fs -q -t ext4 -d "$dir/root" "$dir/disk" 4G
	exec qemu-system-x86_64 -machine accel=kvm:tcg -m 1536 -nodefaults -display none -serial stdio -no-reboot \
		-drive "file=$dir/disk,format=raw,if=none,id=disk,cache=unsafe" -device nvme,drive=disk,serial=1 -kernel "$kernel" \
		-append "root=/dev/nvme0n1 rootwait rw init=/lib/systemd/systemd console=ttyS0 quiet panic=-1 mitigations=off $options"
fi

# A Docker engine of the machine's own needs to create containers in it.
nesting=
if [ -x "$root/usr/sbin/dockerd" ]; then
	nesting="--capability=CAP_NET_ADMIN,CAP_BPF --system-call-filter=@keyring --system-call-filter=bpf"
fi

# The container gets a new group of cgroup v2 as its root, also where the host uses version 1.
mount -t tmpfs tmpfs /run
mkdir /run/cgroup
mount --bind "$(findmnt -n -t cgroup2 -o TARGET | head -n 1)" /run/cgroup
group=$(mktemp -d /run/cgroup/paceline-test-XXXXXX)
trap 'find "$group" -depth -type d -exec rmdir {} +' EXIT
chmod 755 "$group"

(
	echo 0 >"$group/cgroup.procs"
	exec unshare --cgroup --pid --fork --mount-proc --kill-child \
		sh -ec 'mount -t tmpfs tmpfs /sys/fs/cgroup; mount -t cgroup2 cgroup2 /sys/fs/cgroup; exec "$@"' - \
		env SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1 systemd-nspawn --quiet --boot --directory "$dir/root" --machine debian \
		--register=no --keep-unit --private-network --link-journal=no --resolv-conf=off --console=read-only $nesting \
		--system-call-filter='landlock_create_ruleset landlock_add_rule landlock_restrict_self' -- $options
)
