# What the checks in a machine share.
set -Eeu

trap 'echo "FAILED in line $LINENO: $BASH_COMMAND"; journalctl -u paceline -n 40 -o cat; exit 1' ERR

step() { echo "--- $*"; }

finish() { printf '\nALL CHECKS PASSED\n'; }

# eventually repeats a command until it succeeds, for up to five minutes.
eventually() {
	local end=$((SECONDS + 300))
	while ((SECONDS < end)); do
		if "$@" >/dev/null 2>&1; then return; fi
		sleep 0.5
	done
	"$@"
}

equal() {
	if [ "$1" = "$2" ]; then return; fi
	echo "got '$1', want '$2'"
	return 1
}

# serves succeeds if an instance responds at a port.
serves() (
	exec 3<>"/dev/tcp/127.0.0.1/$1" &&
		printf 'GET /whoami HTTP/1.0\r\nHost: localhost\r\n\r\n' >&3 &&
		timeout 60 grep -q '"instance"' <&3
)

property() { systemctl show --value -p "$1" paceline; }
