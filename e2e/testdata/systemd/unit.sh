# Checks the shipped unit. With the argument "limits", CPU and memory limits must work, too.
. /check/lib.sh

step "install under $(systemctl --version | head -n 1), controllers: $(cat /sys/fs/cgroup/cgroup.controllers)"
useradd --system --home-dir /var/lib/paceline --shell /usr/sbin/nologin paceline
install /check/paceline /usr/local/bin/
install -m 644 /check/systemd/paceline.service /etc/systemd/system/
install -D -m 644 /check/systemd/paceline.tmpfiles /etc/tmpfiles.d/paceline.conf
systemd-tmpfiles --create paceline.conf
install -D /dev/stdin /etc/paceline/paceline.env <<END
PACELINE_NAME=n1
PACELINE_ALLOW_ARTIFACTS=true
END
touch /tmp/of-the-machine
systemctl daemon-reload
systemctl start paceline
eventually paceline health --ready

step "instances start"
install /check/writer.sh /root/writer
paceline deploy writer /root/writer --check none --no-service --cpu 0.5 --memory 64 --min 1 --max 1 --timeout 5m

output() { paceline logs writer --tail 1000 | grep -o 'pid [0-9]* round [0-9]*'; }
has_rounds() { [ "$(output | wc -l)" -ge "$1" ]; }
eventually has_rounds 1
pid=$(output | awk 'NR == 1 {print $2}')

step "an instance has no capabilities, and a private /tmp"
equal "$(grep -E '^Cap(Inh|Prm|Eff|Amb)' "/proc/$pid/status" | cut -f2 | sort -u)" 0000000000000000
test ! -e "/proc/$pid/root/tmp/of-the-machine"
equal "$(find /tmp /var/tmp -name 'writer.*')" ""
equal "$(setpriv --reuid 65534 --regid 65534 --clear-groups find /var/cache -name 'writer.*' 2>/dev/null || true)" ""

limited() {
	local group=/sys/fs/cgroup$(sed -n 's/^0:://p' "/proc/$1/cgroup")
	equal "$(cat "$group/memory.max") $(cat "$group/cpu.max")" "$((64 << 20)) 50000 100000"
	equal "$(cat "$group/pids.max")" 4096
}
if [ "${1:-}" = limits ]; then
	step "its limits are set"
	limited "$pid"
fi

# keeps_running checks that the one instance is still the same process, and has lost no file and no line.
keeps_running() {
	eventually paceline health --ready
	eventually has_rounds 1
	eventually has_rounds $(($(output | wc -l) + 2))
	equal "$(output | awk -v pid="$pid" '$2 != pid || $4 != NR')" ""
	equal "$(cat "/proc/$pid/root/tmp/kept" "/proc/$pid/root/var/tmp/kept" | xargs)" "kept kept"
}
echo kept | tee "/proc/$pid/root/tmp/kept" >"/proc/$pid/root/var/tmp/kept"

step "it keeps its pid, /tmp and output through a restart"
systemctl restart paceline
keeps_running

step "its output is stored while the node is stopped"
systemctl stop paceline
log=$(dirname "$(readlink "/proc/$pid/fd/2")")/log # the writer redirects its descriptor 1 for each mktemp
has_lines() { [ "$(wc -l <"$log")" -ge "$1" ]; }
eventually has_lines $(($(wc -l <"$log") + 2))
systemctl start paceline
keeps_running

has_one_writer() { [ "$(cat /proc/[0-9]*/comm | grep -cx paceline-logs)" = 1 ]; }
eventually has_one_writer

step "and through a crash of the node"
node=$(property MainPID)
kill -KILL "$node"
restarted() { [ "$(property SubState)" = running ] && [ "$(property MainPID)" != "$node" ]; }
eventually restarted
keeps_running

step "a reload keeps the node running"
node=$(property MainPID)
systemctl reload paceline
equal "$(property MainPID)" "$node"

step "outside the unit, the same user is told why it cannot open port 80"
setpriv --reuid paceline --regid paceline --clear-groups env HOME=/tmp timeout 300 \
	paceline agent --name other --data-dir /tmp/other --port-base 7800 --traffic-addr 127.0.0.1:80 2>&1 | grep CAP_NET_BIND_SERVICE

step "the node opens ports 80 and 443"
echo PACELINE_TRAFFIC_ADDR=127.0.0.1:80 >>/etc/paceline/paceline.env
systemctl restart paceline
eventually paceline health --ready
paceline deploy web --command @sample --check-http /healthz --check-grace 5m --route --listen 443 --min 1 --max 1 --timeout 5m
eventually serves 80
eventually serves 443

step "an instance opens a fixed port below 1024"
paceline deploy low --command @sample --check-http /healthz --check-grace 5m --port 81 --no-service --min 1 --max 1 --timeout 5m
eventually serves 81

step "the unit starts after Docker, and never gives up"
property After | grep -qw docker.service
equal "$(property StartLimitIntervalUSec)" 0

step "a node that runs as root starts instances as another user"
paceline group delete writer --wait=5m
paceline deploy keeper /root/writer --check none --no-service --volume data --timeout 5m
volume=$(echo /var/lib/paceline/volumes/keeper.*/data)
install -o 70 -g 70 /dev/null "$volume/of-a-database"
install -m 644 /dev/null /var/lib/paceline/tokens
ln -s /etc/outside /var/lib/paceline/link
install -o paceline -m 644 /dev/null /etc/outside

install -D -m 644 /check/systemd/root.conf /etc/systemd/system/paceline.service.d/root.conf
systemctl daemon-reload
systemctl restart paceline
eventually paceline health --ready
paceline deploy other /root/writer --check none --no-service --cpu 0.5 --memory 64 --min 1 --max 1 --timeout 5m

output() { paceline logs other | grep -o 'pid [0-9]* round [0-9]*'; }
eventually has_rounds 1
pid=$(output | awk 'NR == 1 {print $2}')
equal "$(stat -c %U "/proc/$pid")" paceline
equal "$(grep -E '^Cap(Inh|Prm|Eff|Amb)' "/proc/$pid/status" | cut -f2 | sort -u)" 0000000000000000
if [ "${1:-}" = limits ]; then limited "$pid"; fi

step "the switch has kept the owners of volumes, and followed no link"
equal "$(stat -c %U /var/lib/paceline "$volume/../volume.json" "$volume" /etc/outside | xargs)" "root root paceline paceline"
equal "$(stat -c %u:%g "$volume/of-a-database")" 70:70
equal "$(stat -c %a /var/lib/paceline/tokens /etc/outside | xargs)" "600 644"
paceline group restart keeper --timeout 5m

step "a start closes a file that has been added to the data directory"
install -m 644 /dev/null /var/lib/paceline/agent.yaml
systemctl restart paceline
equal "$(stat -c %a /var/lib/paceline{,/agent.yaml} | xargs)" "711 600"

step "a switch waits until the operator has changed the owner of a linked directory"
systemctl stop paceline
mv /var/lib/paceline/volumes /srv/volumes
ln -s /srv/volumes /var/lib/paceline/volumes
rm /etc/systemd/system/paceline.service.d/root.conf
printf '[Service]\nReadWritePaths=/srv/volumes\n' >/etc/systemd/system/paceline.service.d/volumes.conf
systemctl daemon-reload
systemctl start paceline && false
refused() { journalctl -u paceline | grep 'paceline/volumes is a link'; }
eventually refused
systemctl stop paceline
equal "$(stat -c %U /var/lib/paceline)" root

eval "$(paceline docs reference/cluster | sed -n 's/^ *sudo \(find .* chown -h\) root:/\1 paceline:/p')"
systemctl start paceline
eventually paceline health --ready
equal "$(stat -c %u:%g "$volume/of-a-database") $(stat -c %U "$volume/../volume.json")" "70:70 paceline"

finish
