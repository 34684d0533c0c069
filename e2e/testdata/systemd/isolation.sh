# Switches a node of /check/paceline.deb to root and back, beside this machine's own Docker engine.
# /check/postgres.tar has the files of an image.
. /check/lib.sh
readonly data=/var/lib/paceline drop_ins=/etc/systemd/system/paceline.service.d
readonly postgres=/usr/lib/postgresql/15/bin

step "install, and start Docker"
dpkg --install /check/paceline.deb
mkdir -p /var/lib/docker /etc/docker
mount -t tmpfs tmpfs /var/lib/docker # overlayfs cannot write to another one
echo '{"exec-opts": ["native.cgroupdriver=cgroupfs"], "iptables": false}' >/etc/docker/daemon.json
systemctl start docker || { journalctl -u docker -u containerd -n 40 -o cat; false; }

mkdir -p /root/image/{etc,tmp}
cd /root
tar -xf /check/postgres.tar -C image
ln -s usr/bin usr/lib usr/lib64 image/
chmod 1777 image/tmp
{ echo postgres:x:70:70::/data:/bin/sh; getent passwd paceline; } >image/etc/passwd
cat >image/start <<END
[ -d /data/pg ] || $postgres/initdb --no-sync --no-locale /data/pg
exec $postgres/postgres -D /data/pg -k /tmp -c listen_addresses=*
END
tar -c -C image . | docker import --change 'USER 70:70' --change 'CMD ["/bin/sh", "/start"]' --change 'EXPOSE 5432' - database

step "the packaged node runs containers"
usermod -aG docker paceline
printf 'PACELINE_%s\n' ADVERTISE=127.0.0.1 DOCKER=true TRUST_DEPLOYERS=true >/etc/paceline/paceline.env
systemctl enable --now paceline
eventually paceline health --ready

printf canary-of-container | paceline secret set of-container
printf canary-of-process | paceline secret set of-process
deploy() { paceline deploy "$@" --image database --volume data:/data --secret-file key=of-container --no-service --bake 1s --timeout 5m; }
deploy db --check tcp
deploy twin --check none --user "$(id -u paceline):$(id -g paceline)" # the processes will have this user too

sql() { paceline exec db -- $postgres/psql -h /tmp -U postgres -Atc "$1"; }
eventually sql 'CREATE TABLE orders AS SELECT 42'
owners() { stat -c '%u:%g %a %n' $data/volumes/*.*/data{,/pg,/pg/PG_VERSION}; }
running() { docker ps -q --filter ancestor=database; } # without the helpers of the node, which come and go
eventually owners
owners_before=$(owners)
containers=$(running)

step "it refuses the starter, and names the drop-in"
paceline new cart --lang python
cp /check/reach.py cart/handler.py
sed -i 's/^turns: true$/&\nsecrets: {key: {secret: of-process, as: file}}/' cart/paceline.yaml
refusal=$(paceline apply -f cart/paceline.yaml --wait 2>&1) && false
grep 'root.conf.*paceline docs install' <<<"$refusal"

# keeps_data checks that a switch has left the containers and volumes alone, and that the database starts again.
keeps_data() {
	eventually paceline health --ready
	equal "$(stat -c %U "/proc/$(property MainPID)" $data $data/admin.json | sort -u)" "$1"
	equal "$(owners)" "$owners_before"
	equal "$(running)" "$containers"

	paceline group restart db --timeout 5m
	eventually sql 'SELECT 1'
	equal "$(sql 'TABLE orders')" 42
	containers=$(running)
}

step "the manual's commands switch it to root"
sudo() { "$@"; }
switch=$(paceline docs install | grep -A2 '^ *sudo install .*root.conf')
eval "$switch"
keeps_data root

step "the starter runs beside the containers"
paceline apply -f cart/paceline.yaml --wait
from_cart() { curl -fsS localhost:7780/carts/anna --json "{\"path\": \"$1\"}" | cut -d '"' -f 4; }
equal "$(from_cart '$PACELINE_SECRETS/key')" open

of_node=(/run/docker.sock /run/containerd/containerd.sock $data/admin.json $data/*.sock $data/*key* $data/launch-secrets/*)
of_containers=($data/volumes/*.*/data/pg/PG_VERSION /dev/shm/paceline-*/secrets/key)
for pid in $(docker inspect -f '{{.State.Pid}}' $containers); do
	of_containers+=("/proc/$pid/root/data/pg/PG_VERSION" "/proc/$pid/environ")
done
equal "${#of_containers[@]}" 8

for path in "${of_node[@]}" "${of_containers[@]}"; do
	equal "$path $(python3 /check/reach.py "$path") $(from_cart "$path")" "$path open denied"
done

step "a container finds only its own secret"
of_cart=(/run/paceline/paceline-*/key $data/unpacked/*/main.py)
ls "${of_cart[@]}"
for group in db twin; do
	found=$(paceline exec $group -- /bin/sh -c 'grep -rhsao -D skip "canary-of-[a-z]*" /run /var /tmp /dev /etc /proc/[0-9]*/root/run; true')
	equal "$(sort -u <<<"$found")" canary-of-container
	paceline exec $group -- /bin/sh -c 'for path; do [ ! -e "$path" ] || { echo "$path"; exit 1; }; done' - "${of_node[@]}" "${of_cart[@]}"
	paceline exec $group -- /bin/sh -c '! grep -sx "python3\|main.py\|paceline" /proc/[0-9]*/comm'
done

step "the root node restores a volume with a setgid directory"
shared=$(echo $data/volumes/db.*/data)/shared
install -d -o 70 -g 70 -m 2775 "$shared"
paceline cluster recovery-key recovery.key
paceline backup save all.backup
rmdir "$shared"
paceline backup restore all.backup --recovery-key-file recovery.key --yes --only volume/db
is_restored() { stat -c '%u:%g %a' $data/volumes/db.*/data/shared | grep -x '70:70 2775'; }
eventually is_restored
eventually sql 'TABLE orders'
owners_before=$(owners)
containers=$(running)

step "without Landlock, processes need a flag, and status warns"
paceline group delete cart --wait=5m
warns() { { paceline status || true; } | grep 'Landlock is not enforced'; }
warns && false
printf '[Service]\nSystemCallFilter=~landlock_create_ruleset\n' >$drop_ins/old-kernel.conf
systemctl daemon-reload
systemctl restart paceline
refuses() { journalctl -u paceline -o cat | grep 'starts no processes without --allow-unconfined'; }
eventually refuses
echo Environment=PACELINE_ALLOW_UNCONFINED=true >>$drop_ins/old-kernel.conf
systemctl daemon-reload
systemctl restart paceline
eventually warns

step "without the drop-in, the node is paceline's again"
rm $drop_ins/{root,old-kernel}.conf
systemctl daemon-reload
systemctl reload paceline || true # it cannot signal root, but systemd prepares the unit's directories for it
systemctl restart paceline
keeps_data paceline

step "a downgrade of a root node keeps the owners, also once the drop-in is deleted"
eval "$switch"
keeps_data root
dpkg-deb --raw-extract /check/paceline.deb older
sed -i 's/^Version: .*/Version: 0.0.0/' older/DEBIAN/control
sed -i '/^ExecStartPre=/,/^ReadWritePaths=/c StateDirectory=paceline' older/usr/lib/systemd/system/paceline.service # as in 0.7.0
sed -i /keep-volume-owners/d older/DEBIAN/postinst
dpkg-deb -Znone --build older older.deb
dpkg --install older.deb
systemctl restart paceline
keeps_data root

rm $drop_ins/root.conf
systemctl daemon-reload
systemctl restart paceline
keeps_data paceline

dpkg --install /check/paceline.deb
equal "$(ls $drop_ins)" ""

finish
