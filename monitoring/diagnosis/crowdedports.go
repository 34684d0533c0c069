package diagnosis

import (
	"fmt"
	"strings"
	"time"
)

// The codes of the findings about the connections to a node's API and Redis ports.
const (
	portFull    = "port_full"
	portCrowded = "port_crowded"
)

// CrowdedPort is a port of a node that has lately reached its limit of connections.
type CrowdedPort struct {
	// Name is the port's name in messages, such as "API".
	Name  string    `json:"name"`
	Limit int       `json:"limit"`
	Since time.Time `json:"since"`
	// IsFull is false while closing unauthenticated connections frees enough places.
	IsFull bool `json:"full,omitempty"`
}

// portsAtLimit reports the nodes with a full port, or for the other code those that only close unauthenticated connections.
func portsAtLimit(d *diagnosis) {
	wantsFull := d.rule.Code == portFull
	for n, r := range d.reportingNodes {
		var limits []string
		var since time.Time
		for _, p := range r.CrowdedPorts {
			if p.IsFull != wantsFull {
				continue
			}
			limits = append(limits, fmt.Sprintf("its %s port has reached its limit of %d", p.Name, p.Limit))
			since = earliest(since, p.Since)
		}

		switch reason := strings.Join(limits, ", and "); {
		case reason == "":
		case wantsFull:
			hint := fmt.Sprintf("look for a client that leaks connections (after a 429, the log names its token), or spread the clients over more nodes; the limit also depends on the open files of node %s (LimitNOFILE in its unit)", n.name)
			d.report(n.name, since, hint, "node %s cannot accept more connections: %s", n.name, reason)
		default:
			hint := fmt.Sprintf("the log of node %s names the address with the most: fix the client or probe that leaks connections, or block it", n.name)
			d.report(n.name, since, hint, "node %s is closing idle connections without a token: %s", n.name, reason)
		}
	}
}
