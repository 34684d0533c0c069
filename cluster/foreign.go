package cluster

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// ForeignPeer is a node of another cluster, or one with another cluster key. It is not authenticated.
type ForeignPeer struct {
	// Node is the member at whose address it responds; empty for one that keeps connecting to this node.
	Node string `json:"node,omitempty"`
	// Address is that member's peer address, or the IP address that the connections come from.
	Address string `json:"address"`
	// Since is when it was first seen.
	Since time.Time `json:"since"`
}

// foreignPeers notices a second cluster, such as a first node founds when it restarts on an empty
// disk. The old cluster dials its absent members and finds the new one; the new one sees those
// connections. Both report it, and the new one stops serving while it is empty; see [Cluster.SecondCluster].
type foreignPeers struct {
	*process
	keys  *keyring
	found atomic.Pointer[[]ForeignPeer]
	// isAcknowledged is set once a user has said that this node is meant to be a new cluster.
	isAcknowledged atomic.Bool
	// sightings are the members at whose address another cluster responds. Only watch uses them.
	sightings map[absentMember]sighting
}

// absentMember is a member that is down, and its last peer address.
type absentMember struct{ name, addr string }

// sighting is when another cluster responded at an address for the first and the last time.
type sighting struct{ first, last time.Time }

func newForeignPeers(k *keyring) *foreignPeers {
	return &foreignPeers{process: k.process, keys: k, sightings: map[absentMember]sighting{}}
}

// list returns what was found.
func (f *foreignPeers) list() []ForeignPeer {
	if found := f.found.Load(); found != nil {
		return slices.Clone(*found)
	}
	return nil
}

// watch looks for other clusters until ctx ends.
func (f *foreignPeers) watch(ctx context.Context) {
	for async.Sleep(ctx, f.cfg.Timing.Rejoin) {
		if !f.canTell() {
			continue
		}

		f.probe(ctx)
		found := slices.Concat(f.atMembers(), f.visitors())
		f.logNew(found)
		f.found.Store(&found)
	}
}

// canTell reports whether another key or ID means another cluster. While a cluster is being founded or secured, it does not.
func (f *foreignPeers) canTell() bool {
	return f.dir.me().Cluster != "" && f.keys.HasKey() == f.keys.Closed()
}

// absent returns the members that are down, and those that were removed for that.
func (f *foreignPeers) absent() map[string]absentMember {
	s, servers := f.replica.State(), f.keys.raft.servers()
	absent := map[string]absentMember{}
	for name, r := range s.RemovedNodes.All() {
		if r.Peer != "" {
			absent[name] = absentMember{name, r.Peer}
		}
	}

	for _, name := range servers.names() {
		row, known := f.dir.get(name)
		n, registered := s.Nodes.Get(name)
		down := registered && n.State == fsm.NodeStateDown // without a cluster key, its successor may answer gossip for it
		if !known || !f.isAlive(row) || down {
			absent[name] = absentMember{name, cmp.Or(row.Peer, servers.addr(name))}
		}
	}

	delete(absent, f.cfg.Name)
	return absent
}

// due returns the absent members to dial now. In a large cluster those are the ones with a sighting, and one more:
// when many are only busy, a handshake from every node with each would keep them so.
func (f *foreignPeers) due(absent map[string]absentMember) []string {
	names := slices.Sorted(maps.Keys(absent))
	if !f.keys.raft.servers().isLarge() {
		return names
	}

	var sighted, others []string
	for _, name := range names {
		if _, is := f.sightings[absent[name]]; is {
			sighted = append(sighted, name)
		} else {
			others = append(others, name)
		}
	}
	return append(sighted, sample(others, 1)...)
}

// probe dials the absent members, and updates the sightings. One missed probe does not end a sighting.
func (f *foreignPeers) probe(ctx context.Context) {
	absent := f.absent()
	for m := range askAll(ctx, &f.wg, f.due(absent), func(name string) absentMember {
		if absent[name].addr == "" {
			return absentMember{}
		}
		_, err := f.keys.port.Probe(ctx, absent[name].addr, name)
		if !peer.IsForeign(err) {
			return absentMember{}
		}
		return absent[name]
	}) {
		if m.name != "" {
			now := time.Now()
			f.sightings[m] = sighting{first: cmp.Or(f.sightings[m].first, now), last: now}
		}
	}

	maps.DeleteFunc(f.sightings, func(m absentMember, s sighting) bool {
		return absent[m.name] != m || time.Since(s.last) > 4*f.cfg.Timing.Rejoin
	})
}

// lasts reports whether sightings are more than a node that is catching up on a new cluster key, or
// one attempt with a wrong invitation.
func (f *foreignPeers) lasts(first, last time.Time) bool {
	return last.Sub(first) >= f.cfg.Timing.Rejoin
}

// atMembers returns the other clusters that respond at the addresses of members, ordered by name.
func (f *foreignPeers) atMembers() (list []ForeignPeer) {
	for m, s := range f.sightings {
		if f.lasts(s.first, s.last) {
			list = append(list, ForeignPeer{Node: m.name, Address: m.addr, Since: s.first})
		}
	}

	slices.SortFunc(list, func(a, b ForeignPeer) int { return cmp.Compare(a.Node, b.Node) })
	return list
}

// visitors returns the hosts from which another cluster keeps connecting, ordered by address.
func (f *foreignPeers) visitors() (list []ForeignPeer) {
	for _, v := range f.keys.port.Visitors() {
		if f.lasts(v.First, v.Last) {
			list = append(list, ForeignPeer{Address: v.Host, Since: v.First})
		}
	}

	slices.SortFunc(list, func(a, b ForeignPeer) int { return cmp.Or(cmp.Compare(a.Address, b.Address), a.Since.Compare(b.Since)) })
	return slices.CompactFunc(list, func(a, b ForeignPeer) bool { return a.Address == b.Address })
}

// rejoinSteps bring a node that has founded a second cluster back into the original one.
const rejoinSteps = "stop it, " + moveDataAside + ", and start it with the command that `paceline node invite` prints on a member of the original cluster, adding its old --name and --zone"

// logNew logs what was not found the last time.
func (f *foreignPeers) logNew(found []ForeignPeer) {
	before := f.list()
	for _, p := range found {
		switch {
		case slices.Contains(before, p):
		case p.Node != "":
			f.log.Warn("another cluster responds at the address of a member", "member", p.Node, "address", p.Address,
				"hint", "if that node lost its data directory and founded a second cluster: "+rejoinSteps)
		default:
			f.log.Warn("a node of another cluster keeps connecting to this one", "remote", p.Address,
				"hint", "if this node lost its data directory and founded a second cluster: "+rejoinSteps)
		}
	}
}
