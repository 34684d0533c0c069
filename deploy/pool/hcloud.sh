#!/bin/sh
# An example of --pool-command for Hetzner Cloud; docs/pools.md explains it.
#
# It has NOT been run against the real cloud, only against a mock. Try it in an empty project first.
#
# It needs hcloud, with HCLOUD_TOKEN in the node's environment. A pool's zones are locations, such as fsn1.
# Its parameters are:
#   type      the server type; required
#   network   the private network in which the other nodes are; required
#   image     debian-13 by default
#   firewall  optional
#   ssh-key   optional
set -eu
: "${PACELINE_CLUSTER:?}"

create() {
	: "${PACELINE_PARAM_TYPE:?the pool needs the parameter type}" "${PACELINE_PARAM_NETWORK:?the pool needs the parameter network}"
	if [ -z "${PACELINE_PARAM_IMAGE-}" ]; then
		: "${PACELINE_DOWNLOAD_URL:?the default image needs --pool-download-url}"
	fi

	hcloud server create --name "$PACELINE_MACHINE" \
		--type "$PACELINE_PARAM_TYPE" \
		--image "${PACELINE_PARAM_IMAGE:-debian-13}" \
		--network "$PACELINE_PARAM_NETWORK" \
		${PACELINE_ZONE:+--location "$PACELINE_ZONE"} \
		${PACELINE_PARAM_FIREWALL:+--firewall "$PACELINE_PARAM_FIREWALL"} \
		${PACELINE_PARAM_SSH_KEY:+--ssh-key "$PACELINE_PARAM_SSH_KEY"} \
		--label "paceline-cluster=$PACELINE_CLUSTER" \
		--label "paceline-pool=$PACELINE_POOL" \
		--label "paceline-machine=$PACELINE_MACHINE" \
		--user-data-from-file -
}

# Servers are found by their labels, so one of the same name that belongs to somebody else is safe.
delete() {
	ids=$(hcloud server list -o noheader -o columns=id \
		--selector "paceline-cluster=$PACELINE_CLUSTER,paceline-machine=$PACELINE_MACHINE")

	for id in $ids; do
		hcloud server delete "$id"
	done
}

list() {
	# Not in a pipeline, which would hide a failure of hcloud.
	servers=$(hcloud server list -o noheader -o columns=labels --selector "paceline-cluster=$PACELINE_CLUSTER")

	printf '%s\n' "$servers" | awk -F '[ ,]+' 'NF {
		split("", label)
		for (i = 1; i <= NF; i++) {
			split($i, pair, "=")
			label[pair[1]] = pair[2]
		}
		print label["paceline-machine"], label["paceline-pool"], label["paceline-cluster"]
	}'
	echo end
}

case ${1-} in
create | delete | list) "$1" ;;
*)
	echo "usage: $0 create|delete|list" >&2
	exit 2
	;;
esac
