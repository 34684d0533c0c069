package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/oklog/ulid/v2"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/rpc"
)

// raftFounder is Raft as founding needs it.
type raftFounder interface {
	raftView
	bootstrap(first servers) error
	campaign(ctx context.Context)
}

// gatekeeper is the part of a closed cluster that founders ask. An open one lets everybody in.
type gatekeeper interface {
	askIn(ctx context.Context) error
	knowsCluster() bool
	closeCluster(ctx context.Context) error
}

// founding is this node's part in bootstrapping a cluster. Every node has
// the same configuration and none is special; the node with the lowest name asks.
//
//	waiting ──all expected names known──► asking (lowest name) ──all promise──► founded
//	   ▲  ▲                                  │                                     ▲
//	   │  └──────one refuses, or is silent───┘                                     │
//	   └─promised to the asker (others) ────the asker says so, or Raft arrives────┘
//
// A node promises itself to one set of founders at a time, and to none once it has a
// log. So two sets of founders can never both get all their promises. A promise ends with
// the attempt that has failed, or two askers could each keep a node that the other needs.
type founding struct {
	*process
	raft   raftFounder
	peers  caller
	door   gatekeeper
	writes writer

	// needsPromises is true during this node's own attempt, and for good once that has all its promises.
	needsPromises atomic.Bool

	mu       sync.Mutex
	promised *founders // a new pointer for each promise, and an empty set before the first
}

func newFounding(p *process, r raftFounder, peers caller, door gatekeeper, w writer) *founding {
	return &founding{process: p, raft: r, peers: peers, door: door, writes: w, promised: &founders{}}
}

// founders is the set of nodes that an asker proposes as the first voters.
type founders struct {
	Expect  int        `json:"expect"`
	Asker   string     `json:"asker"`
	Inc     uint64     `json:"inc"`
	Members []peerInfo `json:"members"`
}

// names returns the founders' names, in order.
func (set founders) names() []string {
	list := make([]string, len(set.Members))
	for i, m := range set.Members {
		list[i] = m.Name
	}
	return list
}

// run tries to bootstrap the cluster until this node has a log.
func (f *founding) run(ctx context.Context) {
	defer f.self.waiting.Store("")
	for asked := time.Now(); len(f.raft.servers()) == 0; {
		changed := f.dir.changed.Wait()
		if time.Since(asked) > f.cfg.Timing.Rejoin {
			// A cluster that refuses this node is not to be founded a second time.
			if err := f.door.askIn(ctx); err != nil {
				f.fail(err)
				return
			}
			asked = time.Now()
		}
		if why := f.tryBootstrap(ctx); why != "" && f.self.waiting.Swap(why) != why {
			f.log.Info("waiting for the cluster: " + why)
		}
		if wait := f.cfg.Timing.Heartbeat; !waitChange(ctx, changed, async.Jitter(wait)) || !async.Sleep(ctx, retryWaitMin) {
			return
		}
	}
}

// tryBootstrap makes one attempt and returns the reason when it fails.
func (f *founding) tryBootstrap(ctx context.Context) string {
	if f.self.role() == roleDamaged {
		return "this node must be admitted by a leader that has a quorum without it"
	}
	if f.door.knowsCluster() {
		return "this node holds the key of an existing cluster and must be admitted by its leader"
	}
	if f.cfg.NonVoter {
		return "this node is a non-voter and must be admitted by a leader"
	}
	var candidates []peerInfo
	for _, row := range f.dir.all() {
		if row.status(row.Name == f.cfg.Name, f.cfg.Timing.PeerTimeout) != StatusAlive || row.NonVoter {
			continue
		}
		if row.Cluster != "" && row.Name != f.cfg.Name {
			return "a cluster already exists; its leader must admit this node"
		}
		candidates = append(candidates, row.peerInfo)
	}
	if f.dir.me().Cluster != "" {
		return "this node belongs to a cluster but its log is empty; the leader must admit it"
	}
	if n := f.cfg.BootstrapExpect; len(candidates) < n {
		return fmt.Sprintf("found %d of %d expected nodes", len(candidates), n)
	}
	set := founders{Expect: f.cfg.BootstrapExpect, Asker: f.cfg.Name, Inc: f.cfg.Incarnation, Members: candidates[:f.cfg.BootstrapExpect]}
	if set.Members[0].Name != f.cfg.Name {
		return "node " + set.Members[0].Name + " is expected to bootstrap the cluster"
	}
	return f.bootstrapWith(ctx, set)
}

// bootstrapWith collects the promises of all founders and then tells them to
// begin. It returns the reason when it fails.
func (f *founding) bootstrapWith(ctx context.Context, set founders) string {
	f.needsPromises.Store(true)
	if why := f.collectPromises(ctx, set); why != "" {
		f.needsPromises.Store(false)
		return why
	}

	if err := f.bootstrapLog(set); err != nil {
		return err.Error()
	}
	// Without this message the others would learn of it from Raft.
	f.askFounders(ctx, set, callBootstrap)
	// No other node can have been elected: campaign without waiting for a timeout.
	f.raft.campaign(ctx)
	return ""
}

// collectPromises asks all founders for their promises, this node first, and returns the first refusal.
func (f *founding) collectPromises(ctx context.Context, set founders) string {
	if err := f.promiseTo(ctx, set); err != nil {
		return err.Error()
	}
	return f.askFounders(ctx, set, callPrepare)
}

// askFounders sends a message to the other founders and returns the first
// refusal.
func (f *founding) askFounders(ctx context.Context, set founders, call rpc.Call[founders, rpc.None]) string {
	others, agreed := without(set.names(), f.cfg.Name), 0
	for refusal := range askAll(ctx, &f.wg, others, func(node string) string {
		if _, err := call.Ask(ctx, sendWithin(f.peers, f.cfg.Timing.PeerTimeout), node, set); err != nil {
			return fmt.Sprintf("node %s: %v", node, err)
		}
		return ""
	}) {
		if refusal != "" {
			return refusal
		}
		agreed++
	}
	if agreed < len(others) {
		return "this node is shutting down"
	}
	return ""
}

// servePrepare and serveBootstrap are the other founders' side of bootstrapWith.
func (f *founding) servePrepare(ctx context.Context, set founders) (rpc.None, error) {
	return rpc.None{}, f.promiseTo(ctx, set)
}

func (f *founding) serveBootstrap(_ context.Context, set founders) (rpc.None, error) {
	return rpc.None{}, f.bootstrapLog(set)
}

// serveGaveUp reports whether all attempts of this node have failed.
func (f *founding) serveGaveUp(context.Context, rpc.None) (bool, error) {
	return !f.needsPromises.Load(), nil
}

// promiseTo promises this node to a set of founders, or returns why it cannot.
func (f *founding) promiseTo(ctx context.Context, set founders) error {
	names := set.names()
	refuse := func(format string, args ...any) error {
		return fsm.Errorf(fsm.Conflict, "node", f.cfg.Name, format, args...)
	}
	switch {
	case set.Expect != f.cfg.BootstrapExpect:
		return refuse("expects %d nodes, not %d; bootstrap-expect must be the same on all nodes", f.cfg.BootstrapExpect, set.Expect)
	case len(f.raft.servers()) > 0 || f.dir.me().Cluster != "" || f.self.role() == roleDamaged:
		return refuse("already belongs to a cluster")
	case !slices.Contains(names, f.cfg.Name):
		return refuse("is not one of %s", strings.Join(names, ", "))
	}
	bound := f.promise()
	if bound.Members != nil && !slices.Equal(bound.names(), names) && bound.Asker != set.Asker && f.binds(ctx, bound) {
		return refuse("has already agreed to bootstrap with %s", strings.Join(bound.names(), ", "))
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.promised != bound {
		return refuse("has just agreed to bootstrap with %s", strings.Join(f.promised.names(), ", "))
	}
	if f.promised = &set; set.Asker == f.cfg.Name {
		f.self.on(asksItself)
	} else {
		f.self.on(promises)
	}
	return nil
}

// promise returns the founders to whom this node has promised itself.
func (f *founding) promise() *founders {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.promised
}

// binds reports whether a promise still holds: its asker's process responds, and has not reported that it gave up.
func (f *founding) binds(ctx context.Context, set *founders) bool {
	if set.Asker == f.cfg.Name {
		return f.needsPromises.Load()
	}

	now, err := f.peers.probe(ctx, f.cfg.Timing.PeerTimeout, set.Asker)
	if err != nil || now.Inc != set.Inc {
		return false
	}

	gaveUp, err := callGaveUp.Ask(ctx, sendWithin(f.peers, f.cfg.Timing.PeerTimeout), set.Asker, rpc.None{})
	return err != nil || !gaveUp
}

// bootstrapLog begins this node's log with the founders' configuration. The entry
// is the same on all founders, byte for byte, so any number of them may write it.
func (f *founding) bootstrapLog(set founders) error {
	if !slices.Equal(f.promise().names(), set.names()) {
		return fsm.Errorf(fsm.Conflict, "node", f.cfg.Name, "has not agreed to bootstrap with these nodes")
	}
	var first servers
	for _, m := range set.Members {
		first = append(first, raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(m.Name), Address: raft.ServerAddress(m.Peer)})
	}
	// This comes first: a founder that dies in between starts again without a log.
	if err := f.self.admit(entryID{}, 0); err != nil {
		return err
	}
	err := f.raft.bootstrap(first)
	if err == nil {
		f.log.Info("cluster bootstrapped", "voters", strings.Join(set.names(), ","))
	}
	if err == raft.ErrCantBootstrap {
		return nil // Raft has already copied the log from another founder
	}
	return err
}

// nameCluster gives a new cluster its id and its key. Each leader runs it.
func (f *founding) nameCluster(ctx context.Context, _ uint64) error {
	if f.replica.State().ClusterID() == "" {
		if err := record(ctx, f.writes, fsm.InitCluster{ID: ulid.Make().String()}); err != nil {
			return err
		}
	}
	return f.door.closeCluster(ctx)
}
