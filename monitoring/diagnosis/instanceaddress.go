package diagnosis

import (
	"strings"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/phrase"
)

// instanceAddressMissing reports a node that can launch nothing, as behind NAT. Other nodes take its instances, so
// no group may be short. A restart, or an instance that has started there since, ends the finding.
func instanceAddressMissing(d *diagnosis) {
	newest := map[string]*fsm.Instance{} // by node, of the instances that have got a port or failed for lack of one
	for _, g := range d.groups {
		for _, i := range g.instances {
			isEvidence := i.State == fsm.Running || lacksAddress(i)
			if other := newest[i.Node]; isEvidence && (other == nil || i.LaunchedAt.After(other.LaunchedAt)) {
				newest[i.Node] = i
			}
		}
	}

	for _, n := range d.nodes {
		i := newest[n.name]
		if i != nil && lacksAddress(i) && n.state == string(fsm.NodeStateReady) && !i.Since.Before(n.since) {
			d.report(n.name, i.Since, "restart node "+n.name+" with an --instance-address that its machine has, and that the other nodes reach",
				"node %s cannot launch instances: %s", n.name, i.Reason)
		}
	}
}

func lacksAddress(i *fsm.Instance) bool {
	return i.State == fsm.Failed && i.NodeFault && strings.Contains(i.Reason, phrase.AddressMissing)
}
