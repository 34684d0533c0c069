# Runs the "machines" of node pools as agents on this computer. Package local writes it to a file, after the
# settings: dir, owner, subnet, bridge, bridge_netns, and the function run_agent.
#
# A machine is the directory $dir/machines/ID. Its agent has the address $subnet.SLOT, and ends when the process
# $owner does. Beyond create, delete and list, "stop" turns all machines off and "start" turns them on again.
# shellcheck disable=SC2154 # the settings
set -eu
machines=$dir/machines

# kill_marked SIGNAL TEXT signals the processes whose environment has a text, and fails if there are none.
kill_marked() {
	pids=$(grep -lszF -e "$2" /proc/[0-9]*/environ | cut -d/ -f3)
	[ -n "$pids" ] || return 1
	# shellcheck disable=SC2086 # one word for each process
	kill "-$1" $pids 2>/dev/null || :
}

# power_off ID ends a machine's agent and instances, and removes what they keep outside its directory.
power_off() {
	agent="LOCAL_POOL_AGENT=$machines/$1/"
	kill_marked TERM "$agent" || :
	for _ in $(seq 30); do
		kill_marked 0 "$agent" || break
		sleep 0.1
	done

	for mark in "$agent" "PACELINE_DIR=$machines/$1/"; do
		while kill_marked KILL "$mark"; do sleep 0.1; done
	done

	for link in "$machines/$1"/data/instances/*/secrets "$machines/$1"/data/instances/*/tmp.alias; do
		if [ -L "$link" ]; then rm -rf "$(readlink "$link")"; fi
	done
}

# power_on ID starts a machine's supervisor, outside of the process group that ends with this call.
power_on() {
	env -u PACELINE_CLUSTER -u PACELINE_MACHINE setsid -f -w sh -c '"$@" &' sh "$0" supervise "$1" </dev/null >>"$dir/$1.log" 2>&1
}

# plug_in PID SLOT connects the network namespace of a process to the bridge. Both ends vanish with the namespace.
plug_in() {
	port=pool$1
	ip netns exec "$bridge_netns" ip link add "$port" type veth peer name eth0 netns "$1"
	ip -n "$bridge_netns" link set "$port" master "$bridge" up
	ip link set lo up
	ip link set eth0 up
	ip addr add "$subnet.$2/24" dev eth0
}

# boot ID becomes a machine's agent.
boot() {
	machine=$machines/$1
	slot=$(cat "$machine/slot")

	# The request's variables are not settings of the agent.
	# shellcheck disable=SC2046 # one word for each name
	unset $(env | sed -n 's/^\(PACELINE_[A-Z0-9_]*\)=.*/\1/p')

	internal=$subnet.$slot
	if [ -n "$bridge" ]; then
		plug_in $$ "$slot"
		internal=127.0.0.1
	fi
	export PACELINE_ALLOW_UNCONFINED=true # the machines are for trials, and their data is usually in a shared directory
	run_agent --config "$machine/agent.yaml" --data-dir "$machine/data" \
		--bind "$subnet.$slot" --advertise "$subnet.$slot" --internal-addr "$internal"
}

supervise() {
	LOCAL_POOL_AGENT=$machines/$1/ ${bridge:+unshare --net} "$0" boot "$1" &
	while kill -0 "$owner" && kill -0 $! && [ -f "$machines/$1/tags" ]; do
		sleep 0.5
	done 2>/dev/null
	power_off "$1"
}

create() {
	id=$PACELINE_MACHINE
	config=$(sed -n '/path: .*agent\.yaml$/,/^  - path/s/^      //p')

	umask 066 # instances may have another user, who passes through these directories
	mkdir -p "$machines"
	exec 9>"$dir/lock"
	flock 9

	for slot in $(seq 100 250) none; do
		grep -qsx "$slot" "$machines"/*/slot || break
	done
	if [ "$slot" = none ]; then
		echo "all addresses are in use" >&2
		exit 1
	fi

	mkdir "$machines/$id"
	echo "$id $PACELINE_POOL $PACELINE_CLUSTER" >"$machines/$id/tags"
	echo "$slot" >"$machines/$id/slot"
	printf '%s\n' "$config" >"$machines/$id/agent.yaml"
	exec 9>&-

	umask 022
	power_on "$id"
}

delete() {
	grep -qs " $PACELINE_CLUSTER\$" "$machines/$PACELINE_MACHINE/tags" || return 0
	power_off "$PACELINE_MACHINE"
	rm -rf "${machines:?}/$PACELINE_MACHINE"
}

list() {
	grep -hs " $PACELINE_CLUSTER\$" "$machines"/*/tags || :
	echo end
}

# for_all FUNCTION calls it for all machines at once.
for_all() {
	for tags in "$machines"/*/tags; do
		if [ -f "$tags" ]; then "$1" "$(basename "${tags%/tags}")" & fi
	done
	wait
}

case ${1-} in
create | delete | list) "$1" ;;
boot | supervise) "$1" "$2" ;;
start) for_all power_on ;;
stop) for_all power_off ;;
*)
	echo "usage: $0 create|delete|list|start|stop" >&2
	exit 2
	;;
esac
