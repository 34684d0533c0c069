package diagnosis

import (
	"fmt"
	"strings"
	"time"
)

// FullPool is a limit on waiting requests that a node's API has lately reached.
type FullPool struct {
	// Name is what the limit counts, such as "blocking reads".
	Name  string    `json:"name"`
	Limit int       `json:"limit"`
	Since time.Time `json:"since"`
}

// waitsFull reports the nodes that refuse further blocking reads, streams or watchers of their busiest clients.
func waitsFull(d *diagnosis) {
	for n, r := range d.reportingNodes {
		var limits []string
		var since time.Time
		for _, p := range r.FullPools {
			limits = append(limits, fmt.Sprintf("%d %s", p.Limit, p.Name))
			since = earliest(since, p.Since)
		}

		if len(limits) > 0 {
			hint := fmt.Sprintf("after a refusal, the log of node %s names the token that holds the most: fix its client, or spread the clients over more nodes", n.name)
			d.report(n.name, since, hint, "node %s has reached its limit of %s: the tokens that hold the most get 429", n.name, strings.Join(limits, " and "))
		}
	}
}
