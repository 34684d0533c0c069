package cluster

import "github.com/pacelinehq/paceline/cluster/peer"

// Handler serves one method of the peer port.
//
// Deprecated: Use [peer.Handler].
type Handler = peer.Handler
