package cli

import (
	"context"
	"maps"
	"net"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// printRoute says where clients reach a new public service without HTTPS.
func (d *deployment) printRoute(ctx context.Context, s *fsm.Service) error {
	isShared := func(l fsm.Listener) bool { return l.Port == 0 }
	nodes, err := lister[fsm.Node]((*client.Client).ListNodes).all(ctx, d.c)
	if err != nil || !slices.ContainsFunc(s.WithDefaults().Listeners, isShared) { // the deploy has succeeded either way
		return d.said("every node routes to this group: %s", routes(s))
	}
	return d.said("every node routes to this group: %s (%s)", routes(s), describeSharedPorts(nodes))
}

// describeSharedPorts names the ports of the nodes' shared listeners.
func describeSharedPorts(nodes []fsm.Node) string {
	const mostListed = 3

	exampleOf := map[string]string{} // by port, a node that has it
	for _, n := range slices.Backward(nodes) {
		if _, port, err := net.SplitHostPort(n.Traffic); err == nil && n.State != fsm.NodeStateDown {
			exampleOf[port] = n.Name
		}
	}

	ports := slices.Sorted(maps.Keys(exampleOf))
	switch {
	case len(ports) == 0:
		return "but no node has a shared port; start them with --traffic-addr"
	case len(ports) == 1:
		return "the shared port is " + ports[0]
	case len(ports) > mostListed:
		return "the shared port differs by node; see: paceline node list -o wide"
	}

	for k, port := range ports {
		ports[k] = port + " on " + exampleOf[port]
	}
	return "the shared port is " + strings.Join(ports, ", ")
}
