package diagnosis

import (
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// LinkFault is the way in which a link between two nodes is broken. It is also the code of its finding.
type LinkFault string

// The faults of a link.
const (
	PeerPortBlocked     LinkFault = "peer_port_blocked"
	LargePacketsLost    LinkFault = "large_packets_lost"
	InstancePortBlocked LinkFault = "instance_port_blocked"
)

// BrokenLink is an address of a running node that the reporting node cannot reach.
type BrokenLink struct {
	To    string    `json:"to"`
	Addr  string    `json:"addr"`
	Fault LinkFault `json:"fault"`
	Since time.Time `json:"since"`
	// Via is the node through which key requests go meanwhile, or "".
	Via string `json:"via,omitempty"`
}

// brokenLinks sums up the links to one node that have one fault.
type brokenLinks struct {
	BrokenLink // the first one's, but for Since
	from       []string
}

// linksFrom returns the broken links from a node. A recent report is newer than gossip, and complete.
func (d *diagnosis) linksFrom(node string) []BrokenLink {
	if r := d.Reports[node]; r.IsRecent(d.Now) {
		return r.Links
	}
	return d.GossipedLinks[node]
}

// lostPacketsFrom returns the finding of a link on which the large packets of one of some nodes are lost, or zero.
func (d *diagnosis) lostPacketsFrom(nodes []string) identity {
	for _, from := range nodes {
		for _, l := range d.linksFrom(from) {
			if l.Fault == LargePacketsLost {
				return d.firstFound(l.To, string(LargePacketsLost))
			}
		}
	}
	return identity{}
}

// linksTo returns the links to a node that have a fault.
func (d *diagnosis) linksTo(node string, fault LinkFault) (sum brokenLinks) {
	for _, from := range d.nodesWithBrokenLinks {
		links := d.linksFrom(from)
		k := slices.IndexFunc(links, func(l BrokenLink) bool { return l.To == node && l.Fault == fault })
		if k < 0 {
			continue
		}

		if len(sum.from) == 0 {
			sum.BrokenLink = links[k]
		}
		sum.Since = earliest(sum.Since, links[k].Since)
		sum.from = append(sum.from, from)
	}
	return sum
}

// linkBroken reports the links whose fault is the rule's code, by the node that is not reached.
func linkBroken(d *diagnosis) {
	isAnySilent := slices.ContainsFunc(d.nodes, func(n *node) bool { return !n.isDown() && !d.Reports[n.name].IsRecent(d.Now) })

	for _, n := range d.nodes {
		links := d.linksTo(n.name, LinkFault(d.rule.Code))
		if len(links.from) > 0 {
			d.report(n.name, links.Since, links.hint(), "%s", links.message())
		} else if isAnySilent {
			d.markUnknown(n.name)
		}
	}
}

func (l brokenLinks) message() string {
	from := listNames(l.from)
	_, port, _ := net.SplitHostPort(l.Addr)

	var text string
	switch l.Fault {
	case InstancePortBlocked:
		return fmt.Sprintf("%s cannot reach instances on %s, such as on port %s, although they accept connections there", from, l.To, port)
	case LargePacketsLost:
		text = fmt.Sprintf("%s cannot reach %s on port %s with large packets; small ones arrive", from, l.To, port)
	default:
		text = fmt.Sprintf("%s cannot reach %s on port %s", from, l.To, port)
	}

	if l.Via != "" && len(l.from) == 1 {
		text += "; its key requests go through " + l.Via
	}
	return text
}

func (l brokenLinks) hint() string {
	from := listNames(l.from)
	switch l.Fault {
	case InstancePortBlocked:
		return fmt.Sprintf("allow TCP from %s to the --instance-ports of node %s, such as %s, in all firewalls on the way", from, l.To, l.Addr)
	case LargePacketsLost:
		return fmt.Sprintf("lower the MTU of the interfaces of %s and %s to that of the path between them, or let ICMP \"fragmentation needed\" pass", from, l.To)
	}
	return fmt.Sprintf("check the firewalls and routes from %s to %s, and that this is the right --advertise address of node %s", from, l.Addr, l.To)
}

// cutOffHint is the remedy for a node that seems absent but runs; "" if no broken link to it is known.
func (d *diagnosis) cutOffHint(node string) string {
	for _, fault := range []LinkFault{PeerPortBlocked, LargePacketsLost} {
		if links := d.linksTo(node, fault); len(links.from) > 0 {
			return "it is running: " + links.hint()
		}
	}
	return ""
}

// unreachedVoters returns the voters whose peer port this node cannot reach, although they run.
func (d *diagnosis) unreachedVoters() (names []string) {
	for _, l := range d.Reports[d.Node].Links {
		if n := d.nodeNamed[l.To]; n != nil && n.isVoter && l.Fault != InstancePortBlocked {
			names = append(names, l.To)
		}
	}
	return names
}

// unregisteredHint is the remedy for a node that seems absent, although it has been started again; "" for other nodes.
// A node that is down is not asked for its report, so its broken links are unknown.
func (d *diagnosis) unregisteredHint(n *node) string {
	_, wasFull := n.condition(fsm.ConditionDiskFull)
	if wasFull || !slices.Contains(d.Unregistered, n.name) {
		return ""
	}
	return "it is running, but has not registered: check its log, and the firewalls and routes from it to the leader's peer port"
}

// blockedLeaderOf returns the finding of the leader's peer port if a node cannot reach that, or zero.
func (d *diagnosis) blockedLeaderOf(node string) identity {
	if !slices.Contains(d.linksTo(d.Cluster.Leader, PeerPortBlocked).from, node) {
		return identity{}
	}
	return d.firstFound(d.Cluster.Leader, string(PeerPortBlocked))
}
