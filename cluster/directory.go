package cluster

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/internal/async"
)

// peerInfo is a node's description of itself. Gossip carries it as metadata, and
// nodes exchange it in their address books when they join.
type peerInfo struct {
	Name     string `json:"n,omitempty"`
	Zone     string `json:"z,omitempty"`
	Cluster  string `json:"c,omitempty"`
	Peer     string `json:"p"`
	Gossip   string `json:"g,omitempty"`
	API      string `json:"a,omitempty"`
	Inc      uint64 `json:"i"`
	Expect   int    `json:"e,omitempty"`
	NonVoter bool   `json:"v,omitempty"`
	// Level is the highest feature level that the process allows: [fsm.NewestLevel], or the one that it holds.
	Level int `json:"l,omitempty"`
	// Supports is the newest level of a process that holds one. Releases up to 0.3.0 drop it when
	// they pass an entry on, so the hold itself is in Level.
	Supports int `json:"s,omitempty"`
	// Tentative says that the process has not yet checked whether another one
	// uses its name. Until then it replaces no other process, as an IPv6 address
	// does not during duplicate address detection (RFC 4862).
	Tentative bool `json:"t,omitempty"`
}

// heldLevel returns the feature level that the process holds although it supports a higher one, or 0.
func (i peerInfo) heldLevel() int {
	if i.Supports > i.Level {
		return i.Level
	}
	return 0
}

// encodeMeta returns the gossip metadata of a node. The name is left out, because
// memberlist carries it.
func encodeMeta(i peerInfo) []byte {
	i.Name = ""
	b, _ := json.Marshal(i) // a struct of strings and numbers always encodes
	return b
}

func decodeMeta(name string, meta []byte) (peerInfo, error) {
	var i peerInfo
	err := json.Unmarshal(meta, &i)
	i.Name = name
	return i, err
}

// MemberStatus is the state of a member's process.
type MemberStatus string

// The states of a member's process.
const (
	// StatusAlive means that the process answers.
	StatusAlive MemberStatus = "alive"
	// StatusSuspect means that the process has been silent for a while.
	StatusSuspect MemberStatus = "suspect"
	// StatusDead means that the process is gone.
	StatusDead MemberStatus = "dead"
	// StatusLeft means that the process announced its stop.
	StatusLeft MemberStatus = "left"
)

// peerRow is one entry of the address book, with this node's own observations.
type peerRow struct {
	peerInfo
	gossip MemberStatus // what gossip says of this incarnation; "" for nothing
	since  time.Time    // when gossip last changed
	heard  time.Time    // when its last byte arrived
	held   uint64       // the node, in any of its processes, has acknowledged all committed entries up to here
	acked  notice       // the last entry that it has acknowledged to this leader, committed or not

	// linkNotice is that of the last response of this incarnation to a probe.
	linkNotice string
	lastCall   routineCall
}

// directory is the node's address book. A name belongs to the process with the
// highest incarnation. So a node that comes back under another address is found
// at once, before gossip has agreed that its old process is dead.
type directory struct {
	self    string
	changed async.Signal

	mu   sync.RWMutex
	rows map[string]*peerRow
	// twin is another process that uses this node's name.
	twin peerInfo
	// banned has the incarnations of the nodes that this process has removed as the leader.
	banned map[string]uint64
}

func newDirectory(self peerInfo) *directory {
	d := &directory{self: self.Name, rows: map[string]*peerRow{}, banned: map[string]uint64{}}
	d.rows[self.Name] = &peerRow{peerInfo: self, gossip: StatusAlive, since: time.Now(), heard: time.Now()}
	return d
}

// setSelf changes the node's own entry.
func (d *directory) setSelf(change func(*peerInfo)) {
	d.mu.Lock()
	change(&d.rows[d.self].peerInfo)
	d.mu.Unlock()
	d.changed.Fire()
}

// me returns the node's own entry.
func (d *directory) me() peerInfo {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return d.rows[d.self].peerInfo
}

// learn takes an entry from another node's address book. Entries of foreign
// clusters and of older processes are ignored.
func (d *directory) learn(i peerInfo) {
	d.mu.Lock()
	me := d.rows[d.self]
	switch row := d.rows[i.Name]; {
	case i.Name == "" || i.Peer == "" || peer.Foreign(me.Cluster, i.Cluster):
	case i.Name == d.self:
		if i.Inc != me.Inc {
			d.twin = i
		}
	case row == nil:
		if len(d.rows) < maxMembers {
			d.rows[i.Name] = &peerRow{peerInfo: i}
		}
	case i.Inc > row.Inc:
		if !i.Tentative || row.gossip == StatusDead || row.gossip == StatusLeft {
			row.peerInfo, row.gossip, row.linkNotice = i, "", ""
		}
	case i.Inc == row.Inc:
		i.Cluster = cmp.Or(i.Cluster, row.Cluster)
		i.Level = max(i.Level, row.Level) // nodes of the first release drop the level
		i.Supports = max(i.Supports, row.Supports)
		row.peerInfo = i
	}
	d.mu.Unlock()
	d.changed.Fire()
}

// mark records gossip's status of one incarnation of a node.
func (d *directory) mark(name string, inc uint64, s MemberStatus) {
	d.mu.Lock()
	if row := d.rows[name]; row != nil && row.Inc == inc && name != d.self && row.gossip != s {
		row.gossip, row.since = s, time.Now()
		if s == StatusAlive {
			row.heard = row.since
		}
	}
	d.mu.Unlock()
	d.changed.Fire()
}

// seen records that a node was heard now.
func (d *directory) seen(name string) {
	now := time.Now()
	d.mu.Lock()
	if row := d.rows[name]; row != nil {
		row.heard = now
	}
	d.mu.Unlock()
}

// called records a node's routine call.
func (d *directory) called(name string, call routineCall) {
	d.mu.Lock()
	if row := d.rows[name]; row != nil {
		row.lastCall = call
	}
	d.mu.Unlock()
}

// holds records that a node has acknowledged all committed entries up to an
// index.
func (d *directory) holds(name string, index uint64) {
	d.mu.Lock()
	if row := d.rows[name]; row != nil {
		row.held = max(row.held, index)
	}
	d.mu.Unlock()
}

// acknowledged records what a node has acknowledged to this leader, in a term,
// while the log was committed up to an index.
func (d *directory) acknowledged(name string, term, index, commit uint64) {
	d.mu.Lock()
	if row := d.rows[name]; row != nil {
		row.held = max(row.held, min(index, commit))
		row.acked = notice{term: term, index: index}
	}
	d.mu.Unlock()
}

// forget drops a node that was removed.
func (d *directory) forget(name string) {
	d.mu.Lock()
	if name != d.self {
		delete(d.rows, name)
	}
	d.mu.Unlock()
	d.changed.Fire()
}

// ban keeps a process of a node from being admitted again. A later one is.
func (d *directory) ban(name string, inc uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.banned[name] = inc
}

// isBanned reports whether a process of a node is not to be admitted again.
func (d *directory) isBanned(name string, inc uint64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if inc > d.banned[name] {
		delete(d.banned, name)
	}
	return d.banned[name] != 0
}

// namesake returns the other process that uses this node's name, if one was heard of.
func (d *directory) namesake() peerInfo {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return d.twin
}

// get returns the entry of a node.
func (d *directory) get(name string) (peerRow, bool) {
	d.mu.RLock()
	defer d.mu.RUnlock()
	row := d.rows[name]
	if row == nil {
		return peerRow{}, false
	}
	return *row, true
}

// size returns how many nodes this one knows, itself included.
func (d *directory) size() int {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return len(d.rows)
}

// alone reports whether this node knows no other node.
func (d *directory) alone() bool { return d.size() == 1 }

// all returns every entry, ordered by name.
func (d *directory) all() []peerRow {
	d.mu.RLock()
	defer d.mu.RUnlock()
	list := make([]peerRow, 0, len(d.rows))
	for _, name := range slices.Sorted(maps.Keys(d.rows)) {
		list = append(list, *d.rows[name])
	}
	return list
}

// book returns the entries to share with other nodes: those whose process is not
// known to be gone.
func (d *directory) book() []peerInfo {
	var list []peerInfo
	for _, row := range d.all() {
		if row.gossip != StatusDead && row.gossip != StatusLeft {
			list = append(list, row.peerInfo)
		}
	}
	return list
}

// addr returns the address of a node's peer port.
func (d *directory) addr(name string) (string, bool) {
	row, ok := d.get(name)
	return row.Peer, ok
}

// addressMark begins the addresses that Raft is given. They hold a node's name,
// and only [raftStream] turns it into a real address. With real addresses, Raft's
// transport could ask another node for a vote, or this one, and count it for the
// node that had the address before.
const addressMark = "@"

// raftAddress returns the address under which Raft knows a node.
func raftAddress(name string) raft.ServerAddress { return raft.ServerAddress(addressMark + name) }

// ServerAddr implements [raft.ServerAddressProvider]. It returns the node's name,
// which is looked up at each dial.
func (d *directory) ServerAddr(id raft.ServerID) (raft.ServerAddress, error) {
	return raftAddress(string(id)), nil
}

// status returns this node's view of a member: gossip's status, unless the member
// was heard since, and lately.
func (r peerRow) status(self bool, quiet time.Duration) MemberStatus {
	switch {
	case self:
		return StatusAlive
	case r.gossip == StatusLeft, r.gossip == StatusDead && (r.heard.Before(r.since) || time.Since(r.heard) > quiet):
		return r.gossip
	case r.gossip == "" && r.heard.IsZero(), time.Since(r.heard) > quiet && r.gossip != StatusAlive:
		return StatusSuspect
	}
	return StatusAlive
}
