# The steps that run on a machine, as root. The caller appends a call of one step_ function.
# Each step can be repeated. It holds a lock, and outlives a lost connection, so a second run waits for it.
set -eu
trap '' HUP PIPE
umask 077
export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin LC_ALL=C
unset LANGUAGE # by which ufw would translate its status
cd /

binary=/usr/local/bin/paceline
staged=$binary.new
previous=/usr/local/lib/paceline/previous
data=/var/lib/paceline
claim=/etc/paceline/machine.json
settings=/etc/paceline/paceline.env
network=/etc/paceline/network.json
unit=/etc/systemd/system/paceline.service

fail() { echo "$*" >&2; exit 1; }
has() { command -v "$1" >/dev/null; }
sum() { [ ! -e "$1" ] || sha256sum <"$1"; }
show() { [ ! -e "$1" ] || cat "$1"; }
running() { echo "/proc/$(systemctl show --property MainPID --value paceline)/exe"; }
entries() { [ ! -e $data ] || ls -A -I lost+found $data/; }

# quietly keeps a program's output off the connection, whose loss would end the program.
# It also withholds the lock, which a daemon would keep.
quietly() { output=$("$@" 2>&1 </dev/null 9>&-) || { echo "$output" >&2; return 1; }; }

# put PATH MODE TEXT replaces a file atomically and durably.
put() {
	(umask 022 && mkdir -p "${1%/*}")
	printf %s "$3" >"$1.part"
	chmod "$2" "$1.part"
	move "$1.part" "$1"
}

move() { sync "$1" && mv -f "$1" "$2" && sync "${2%/*}"; }
copy() { cp "$1" "$2.part" && chmod 755 "$2.part" && move "$2.part" "$2"; }

# cli runs the CLI against this machine's node, whatever logins and variables root has.
# While the node is stopped, another program could listen at its port and receive its token.
cli() {
	systemctl is-active --quiet paceline || fail "the node is not running; see: journalctl -u paceline"
	env -i HOME=/nonexistent PACELINE_ENDPOINTS=127.0.0.1:7700 $binary "$@"
}

# fact NAME COMMAND prints a command's output on one line. A failure ends the step, so it is never taken for an empty result.
fact() {
	name=$1
	shift
	value=$("$@") || fail "cannot read the machine's $name"
	echo "$name $(printf %s "$value" | base64 | tr -d '\n')"
}

programs() {
	for program in apt-get ip ss flock gzip useradd nft wg wg-quick wireguard-go python3 dockerd; do
		! has $program || echo $program
	done
	[ ! -S /var/run/docker.sock ] || echo dockerd
	[ ! -e /etc/ssl/certs/ca-certificates.crt ] && [ ! -e /etc/pki/tls/certs/ca-bundle.crt ] || echo ca-certificates
	[ ! -d /sys/module/wireguard ] && ! modprobe --dry-run wireguard 2>/dev/null || echo wireguard-module
	! ufw status 2>/dev/null | grep -q '^Status: active' || echo active-ufw
}

step_facts() {
	fact platform uname -sm
	fact kernel uname -r
	fact host uname -n
	[ -d /run/systemd/system ] || return 0
	fact systemd systemctl --version
	fact programs programs
	has ip && has ss || return 0

	fact addresses ip -json address
	fact routes ip -json -4 route
	fact listeners ss -Htulnp
	fact disk df -Pk "$([ -d $data ] && echo $data/ || echo /var/lib)"
	fact service systemctl show --property ActiveState,FragmentPath paceline
	fact data entries
	fact identity show $data/raft/cluster.json
	fact claim show $claim
	fact settings show $settings
	fact network show $network
	fact installed sum $binary
	fact running sum "$(running)"
	fact previous show $previous.level
	fact version sh -c '"$1" version -o json 2>/dev/null || "$2" version -o json 2>/dev/null || true' - "$(running)" $binary
	fact time date +%s
}

# step_stage SUM reads a compressed binary, and prints its version. Without input, it takes the installed one.
step_stage() {
	(umask 022 && mkdir -p ${binary%/*})
	if [ "$(sum $binary)" = "$1  -" ]; then cp $binary $staged.part; else gzip -d >$staged.part; fi
	[ "$(sum $staged.part)" = "$1  -" ] || fail "the upload is damaged"
	chmod 755 $staged.part
	move $staged.part $staged
	$staged version -o json
}

step_unstage() { rm -f $staged $staged.part; }

# step_probe IS-STAGED REQUEST
step_probe() {
	[ "$1" = false ] || binary=$staged
	printf %s "$2" | $binary network probe
}

# step_claim TEXT
step_claim() {
	[ ! -e $claim ] && [ -z "$(entries)" ] || fail "another command is setting up this machine"
	put $claim 644 "$1"
}

# step_packages PACKAGE... retries, because a new server's own updates hold the locks of apt.
step_packages() {
	export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1
	umask 022
	for _ in $(seq 120); do
		output=$(exec 2>&1 </dev/null 9>&- && dpkg --configure -a && { apt-get -q update || true; } &&
			apt-get -qy --no-install-recommends --no-remove -o Dpkg::Options::=--force-confold install "$@") && return
		case $output in *'Could not get lock'* | *'lock was locked'* | *'locked by another'*) sleep 5 ;; *) break ;; esac
	done
	fail "$output"
}

# step_units UNIT DROP-IN TMPFILES
step_units() {
	put $unit.d/root.conf 644 "$2"
	put $unit 644 "$1"
	put /etc/tmpfiles.d/paceline.conf 644 "$3"
	quietly systemd-tmpfiles --create paceline.conf
	systemctl daemon-reload
}

# step_install SUM USES-DOCKER
step_install() {
	getent group paceline >/dev/null || groupadd --system paceline
	getent passwd paceline >/dev/null || useradd --system --gid paceline --home-dir $data --shell /usr/sbin/nologin paceline
	[ "$2" = false ] || [ -S /var/run/docker.sock ] || quietly systemctl enable --now docker
	[ "$(sum $staged)" = "$1  -" ] || fail "another command has replaced $staged"
	move $staged $binary
}

# step_ufw RULE... splits each rule into its words.
step_ufw() { for rule; do quietly ufw $rule; done; }

# step_network ARGUMENT... prints the resulting network.
step_network() {
	(umask 022 && quietly $binary network "$@")
	cat $network
}

step_settings() { put $settings 600 "$1"; }

# step_start SETTINGS writes the settings before it enables the unit, because a node without any would found a cluster.
step_start() {
	step_settings "$1"
	quietly systemctl enable paceline
	restart
}

restart() {
	quietly systemctl restart paceline || fail "the node did not start: $(journalctl -q -I -u paceline -n 4 -o cat 2>/dev/null || journalctl -q -u paceline -n 6 -o cat)"
}

step_ready() { cli api GET /readyz; }
step_token() { cli token create "$1" --role admin -o json; }

# step_retire HAS-LEFT keeps the data directory and the settings. The claim goes last, so that a second run continues.
step_retire() {
	# A node that has left stops its instances and exits. After an early SIGTERM, they would keep running.
	for _ in $(seq 90); do
		[ "$1" = true ] && systemctl is-active --quiet paceline || break
		sleep 1
	done

	if [ -e $unit ]; then
		quietly systemctl disable --now paceline
		systemctl kill paceline 2>/dev/null || true
	fi
	[ "$1" = false ] || (umask 022 && quietly $binary network undo) || true
	[ ! -e $settings ] || move $settings $settings.removed
	rm -f $unit $unit.d/root.conf
	systemctl daemon-reload
	rm $claim
}

# step_keep LEVEL keeps the running binary for a rollback.
step_keep() {
	mkdir -p ${previous%/*}
	copy "$(running)" $previous
	put $previous.level 600 "$1"
}

# step_stage_previous prints the sum and the version of the kept binary.
step_stage_previous() {
	copy $previous $staged
	sum $staged
	$staged version -o json
}

# step_switch SUM FLAG... upgrades a running node in place, and starts a stopped one.
step_switch() {
	[ "$(sum $staged)" = "$1  -" ] || fail "another command has replaced $staged"
	shift
	move $staged $binary
	systemctl is-active --quiet paceline || { restart; return; }

	# After a failure, a restart must not use a binary that the node has refused.
	quietly cli upgrade "$@" || { copy "$(running)" $binary; exit 1; }
}

if has flock; then
	exec 9>/run/paceline-steps.lock
	flock -w 900 9 || fail "another command has held /run/paceline-steps.lock for 15 minutes"
fi
