package cluster

import (
	"strings"

	"github.com/pacelinehq/paceline/cluster/peer"
)

// If only a node's outgoing large packets are lost, the others cannot tell it from a busy node, and its report does not reach
// them. So its responses to gossip's probes, which are small, carry a link notice: the names of the nodes to which it has
// found large packets lost, separated by spaces.

// maxNoticedLinks keeps a link notice small.
const maxNoticedLinks = 4

func encodeLinkNotice(links []peer.BrokenLink) []byte {
	var names []string
	for _, l := range links {
		if l.OnlyLarge && len(names) < maxNoticedLinks {
			names = append(names, l.Node)
		}
	}
	return []byte(strings.Join(names, " "))
}

// noteLinks records the link notice of a node's latest response.
func (d *directory) noteLinks(name string, notice []byte) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if row := d.rows[name]; row != nil {
		row.linkNotice = string(notice)
	}
}

// GossipedLinks returns, by the other nodes that are alive, some of the links on which they have found large packets lost.
// It does not know since when.
func (c *Cluster) GossipedLinks() map[string][]peer.BrokenLink {
	links := map[string][]peer.BrokenLink{}
	for _, row := range c.dir.all() {
		if row.gossip != StatusAlive {
			continue
		}

		for to := range strings.FieldsSeq(row.linkNotice) {
			if addr, isKnown := c.dir.addr(to); isKnown {
				links[row.Name] = append(links[row.Name], peer.BrokenLink{Node: to, Addr: addr, OnlyLarge: true})
			}
		}
	}
	return links
}
