// Package nodeaddr says where a node is on the cluster's own network.
//
// That is usually the address of its API. But a node in a container may advertise a port that is
// published on the host's loopback interface. Another node that connects there reaches itself.
package nodeaddr

import (
	"net"

	"github.com/pacelinehq/paceline/fsm"
)

// Of returns a listener of the node for other nodes and instances: its API, or its shared
// proxy listener if only the API is on loopback. It is empty for a node that advertises no API.
func Of(n *fsm.Node) string {
	if IsLoopback(n.API) && n.Traffic != "" && !IsLoopback(n.Traffic) {
		return n.Traffic
	}
	return n.API
}

// IsLoopback reports whether only this machine reaches an address.
func IsLoopback(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	return err == nil && (host == "localhost" || net.ParseIP(host).IsLoopback())
}

// KeysPortUse is the purpose that a node reports for its --keys-port. Nodes of different releases compare it, so it never changes.
const KeysPortUse = "durable keys"
