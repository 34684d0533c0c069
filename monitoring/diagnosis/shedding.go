package diagnosis

import (
	"fmt"
	"time"
)

// The codes of the findings about the budget of a node's traffic.
const (
	trafficRefused   = "traffic_refused"
	trafficBudgetLow = "traffic_budget_low"
)

// Shedding describes a proxy whose traffic has used up its budget.
type Shedding struct {
	Since time.Time `json:"since"`
	// IsRefusing is false while only idle connections are closed.
	IsRefusing bool `json:"refusing,omitempty"`
	// IsMemory is false for a lack of file descriptors.
	IsMemory bool `json:"memory,omitempty"`
	// Group has the most; it is empty for connections that have sent no request.
	Group string `json:"group,omitempty"`
	// IsOneClient says that most of that comes from one address. Only the node's log names it: every viewer sees findings.
	IsOneClient bool `json:"oneClient,omitempty"`
}

// trafficShed reports the nodes that refuse traffic, or for the other code those that only close idle connections.
func trafficShed(d *diagnosis) {
	for n, r := range d.reportingNodes {
		if s := r.Shedding; s != nil && s.IsRefusing == (d.rule.Code == trafficRefused) {
			d.report(n.name, s.Since, s.hint(n.name), "node %s %s", n.name, s.message())
		}
	}
}

func (s *Shedding) message() string {
	action, resource := "is closing idle connections", "file descriptors"
	if s.IsRefusing {
		action = "is refusing traffic"
	}
	if s.IsMemory {
		resource = "memory"
	}

	user := "connections that have sent no request"
	if s.Group != "" {
		user = "group " + s.Group
	}
	if s.IsOneClient {
		user += ", mostly from one address"
	}
	return fmt.Sprintf("%s for lack of %s; the largest share goes to %s", action, resource, user)
}

func (s *Shedding) hint(node string) string {
	grow := fmt.Sprintf("raise the limit of open files for node %s (LimitNOFILE in its unit), or add a node", node)
	if s.IsMemory {
		grow = fmt.Sprintf("give node %s more memory, or add a node", node)
	}

	switch {
	case s.IsOneClient:
		return "the node's log names the address: block it, or add it to --trusted-proxies if it is your load balancer; if the traffic is wanted, " + grow
	case s.Group != "":
		return "bound the group with service.limits.maxConnections; if the traffic is wanted, " + grow
	}
	return "this may be an attack, which a firewall or CDN can stop; if the traffic is wanted, " + grow
}
