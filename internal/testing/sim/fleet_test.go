package sim_test

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/sim"
	"github.com/pacelinehq/paceline/internal/testing/sim/simnet"
)

const (
	maxHosts = 9
	// standStill is how long a fleet may take no write although it could.
	standStill = 30 * time.Second
)

// fleet is a closed cluster in virtual time whose machines run package cluster and
// nothing else. That makes it much cheaper than [sim.Run].
type fleet struct {
	t        *testing.T
	net      *simnet.Network
	log      *slog.Logger
	founders int
	hosts    []*host
	// stored has the type of each entry that a disk has written.
	stored chan raft.LogType
	wg     sync.WaitGroup
}

// host is a machine of a fleet, with a service manager that restarts its node.
type host struct {
	f        *fleet
	name, ip string
	disk     *sim.Disk
	cancel   context.CancelFunc // nil while the machine is off
	ended    chan struct{}      // closed when its last process has ended

	mu   sync.Mutex
	cfg  cluster.Config
	keys cluster.Keys
	proc *cluster.Cluster // the last one that has started
}

// newFleet lays out the founders of a cluster that others join by invitations.
func newFleet(t *testing.T, seed uint64, founders int) *fleet {
	f := &fleet{t: t, net: simnet.NewNetwork(seed), log: slog.New(slog.DiscardHandler), founders: founders, stored: make(chan raft.LogType)}
	if *printLog {
		f.log = slog.New(slog.NewTextHandler(t.Output(), nil))
	}
	f.heal()
	key := peer.NewSecret()
	for range founders {
		f.add(hostIP(0)).keys.Secret = key
	}
	t.Cleanup(func() {
		for _, h := range f.hosts {
			h.kill(false)
		}
		f.wg.Wait()
		async.Sleep(context.Background(), time.Minute) // the libraries' last timers
	})
	return f
}

func hostIP(k int) string { return fmt.Sprintf("10.0.0.%d", k+1) }

// add lays out a machine that knows the address of one other.
func (f *fleet) add(join string) *host {
	h := &host{f: f, name: fmt.Sprintf("n%d", len(f.hosts)+1), ip: hostIP(len(f.hosts)), disk: sim.NewDisk()}
	h.keys.Own = peer.NewSecret()
	h.cfg = cluster.Config{
		Name: h.name, PeerAddr: h.ip + ":7701", GossipAddr: h.ip + ":7702", Join: []string{join + ":7702"},
		BootstrapExpect: f.founders, Storage: h.disk, Logger: f.log,
	}
	h.disk.Observe(func(l *raft.Log) {
		select {
		case f.stored <- l.Type:
		default:
		}
	})
	f.hosts = append(f.hosts, h)
	return h
}

// heal connects all machines. The jitter lets an entry reach them one by one.
func (f *fleet) heal() {
	for k := range maxHosts * maxHosts {
		f.net.SetPath(hostIP(k/maxHosts), hostIP(k%maxHosts), simnet.Path{Jitter: time.Millisecond})
	}
}

// cut lets nothing reach a machine.
func (f *fleet) cut(h *host) {
	for k := range maxHosts {
		f.net.SetPath(hostIP(k), h.ip, simnet.Path{CutStreams: true, CutPackets: true})
	}
}

// where lists the machines that match.
func (f *fleet) where(match func(*host) bool) []*host {
	return slices.DeleteFunc(slices.Clone(f.hosts), func(h *host) bool { return !match(h) })
}

// leader returns the running machine that leads in the highest term, or nil.
func (f *fleet) leader() (leader *host) {
	term := uint64(0)
	for _, h := range f.where((*host).runs) {
		if s := h.node().Status(); s.Leader == h.name && s.Term > term {
			leader, term = h, s.Term
		}
	}
	return leader
}

// await waits for a condition. Its error says what each machine knows.
func (f *fleet) await(what string, holds func() bool) error {
	for began := time.Now(); time.Since(began) < standStill; async.Sleep(f.t.Context(), 50*time.Millisecond) {
		if holds() {
			return nil
		}
	}
	for _, h := range f.where(func(h *host) bool { return h.node() != nil }) {
		s := h.node().Status()
		what += fmt.Sprintf("\n%s: runs %t, term %d, applied %d of %d, key %d, %v, %s",
			h.name, h.runs(), s.Term, s.Index, s.Last, h.savedKeys().Revision, h.configuration(s.Last), s.Problem)
	}
	return fmt.Errorf("not within %s: %s", standStill, what)
}

// awaitAll starts machines, and waits until each is a member and takes a write.
func (f *fleet) awaitAll(hosts ...*host) error {
	for _, h := range hosts {
		h.start()
	}
	return f.await("a write at each member", func() bool {
		return !slices.ContainsFunc(hosts, func(h *host) bool {
			return !h.runs() || h.node().Ready() != nil || !h.node().State().Members.Has(h.name)
		}) && !slices.ContainsFunc(hosts, func(h *host) bool { return h.write() != nil })
	})
}

// awaitWriteBy heals the network, starts a majority, and waits until its leader takes a write.
func (f *fleet) awaitWriteBy(majority []*host) error {
	f.heal()
	what := "a write by the majority"
	for _, h := range majority {
		h.start()
		what += " " + h.name
	}
	return f.await(what, func() bool {
		leader := f.leader()
		return leader != nil && leader.write() == nil
	})
}

func (h *host) node() *cluster.Cluster {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.proc
}

func (h *host) savedKeys() cluster.Keys {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.keys
}

// change edits what the machine's next process starts with.
func (h *host) change(edit func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	edit()
}

func (h *host) runs() bool {
	if h.cancel == nil || h.node() == nil {
		return false
	}
	select {
	case <-h.node().Done():
		return false
	default:
		return true
	}
}

func (h *host) write() error {
	_, err := h.node().Propose(h.f.t.Context(), fsm.PutTemplate{Template: fsm.Template{Name: h.name, Driver: "process", Command: "@sample"}})
	return err
}

// start switches the machine on, unless it is on.
func (h *host) start() {
	if h.cancel != nil {
		return
	}
	h.f.log.Info("START " + h.name)
	ctx, cancel := context.WithCancel(context.Background())
	before, ended, network := h.ended, make(chan struct{}), h.f.net.Host(h.ip)
	h.cancel, h.ended = cancel, ended
	h.change(func() { h.proc = nil })
	h.f.wg.Go(func() {
		defer close(ended)
		if before != nil {
			<-before
		}
		for ; ctx.Err() == nil; async.Sleep(ctx, time.Second) {
			h.f.log.Info("ENDED "+h.name, "error", h.run(ctx, network))
		}
	})
}

// run is one process of the node.
func (h *host) run(ctx context.Context, network *simnet.Host) error {
	h.mu.Lock()
	h.cfg.Incarnation++
	cfg, keys := h.cfg, h.keys
	h.mu.Unlock()
	cfg.Network, cfg.Keys = network, &keys
	keys.Save = func(newer cluster.ClusterKey) error {
		if ctx.Err() == nil {
			h.change(func() { h.keys.ClusterKey = newer })
		}
		return ctx.Err()
	}
	c, err := cluster.Open(cfg)
	if err != nil {
		return err
	}
	defer c.Kill()
	if err := c.Start(ctx); err != nil || ctx.Err() != nil {
		return err
	}
	h.change(func() { h.proc = c })
	select {
	case <-c.Done():
	case <-ctx.Done():
	}
	return c.Err()
}

// kill switches the machine off. With silent, the others see no connection end.
func (h *host) kill(silent bool) {
	if h.cancel == nil {
		return
	}
	h.f.log.Info("KILL "+h.name, "silent", silent)
	h.f.net.Crash(h.ip, silent)
	h.disk.Crash()
	h.cancel()
	h.cancel = nil
}

// join gets the cluster key by an invitation of a member.
func (h *host) join(ctx context.Context, member *cluster.Cluster) error {
	invitation, err := member.Invite(ctx, "for-"+h.name, 1, fsm.Duration(time.Hour))
	if err != nil {
		return err
	}
	id, err := peer.NewInvited(h.savedKeys().Own, invitation)
	if err != nil {
		return err
	}
	addr, _ := member.Addrs()
	key, err := cluster.Joining{Name: h.name, Identity: id, Network: h.f.net.Host(h.ip), Logger: h.f.log}.Join(ctx, []string{addr})
	h.change(func() { h.keys.ClusterKey = key })
	return err
}

// configuration is an entry of the log that names the members.
type configuration struct {
	index             uint64
	voters, nonVoters []string
}

// configuration reads the newest one up to an index from the machine's disk.
func (h *host) configuration(upTo uint64) (c configuration) {
	stores, _ := h.disk.Open() // a simulated disk does not fail
	last, _ := stores.Log.LastIndex()
	for c.index = min(last, upTo); c.index > 0; c.index-- {
		var l raft.Log
		if stores.Log.GetLog(c.index, &l) != nil || l.Type != raft.LogConfiguration {
			continue
		}
		for _, s := range raft.DecodeConfiguration(l.Data).Servers {
			if s.Suffrage == raft.Voter {
				c.voters = append(c.voters, string(s.ID))
			} else {
				c.nonVoters = append(c.nonVoters, string(s.ID))
			}
		}
		break
	}
	return c
}
