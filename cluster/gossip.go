package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"log"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// stdLogger returns a standard logger that writes to l.
func stdLogger(l *slog.Logger) *log.Logger { return log.New(&prefixWriter{log: l}, "", 0) }

// gossip finds the nodes: it spreads the address book and reports suspected
// deaths. It never decides who is a member; Raft does.
type gossip struct {
	log    *slog.Logger
	dir    *directory
	timing Timing
	join   []string
	raft   raftView
	// brokenLinks returns those of the peer port.
	brokenLinks func() []peer.BrokenLink
	// closed says that the peer ports in Raft's configuration take gossip's streams as well.
	closed bool
	config *memberlist.Config
	list   *memberlist.Memberlist
	wg     async.Group

	// announcing keeps two announcements from overtaking each other. It is a
	// channel because its holder waits, and virtual time stands still while a
	// goroutine waits for a mutex.
	announcing chan struct{}
	lastErr    sync.Map // join address -> text of the last failure
	// ackedAt is when a probe last got its response by UDP, nil before the first.
	ackedAt atomic.Pointer[time.Time]
	// probedAt is when a probe of another node last arrived by UDP, nil before the first.
	probedAt atomic.Pointer[time.Time]
}

// GossipConfig returns memberlist's configuration for the given timers, without
// the parts that belong to one node. The simulation measures its quality.
func GossipConfig(t Timing) *memberlist.Config {
	m := memberlist.DefaultLANConfig()
	m.TCPTimeout = t.PeerTimeout
	m.ProbeInterval, m.ProbeTimeout = t.Probe, t.ProbeTimeout
	m.GossipInterval, m.GossipNodes, m.PushPullInterval = t.Gossip, smallFanout, t.PushPull
	m.SuspicionMult, m.SuspicionMaxTimeoutMult = t.SuspicionMult, 3
	m.AwarenessMaxMultiplier, m.IndirectChecks = 4, smallIndirectProbes
	// A suspected node objects by gossip, and its objection is repeated a limited
	// number of times. The default of 4 means two packets to each other node in a
	// small cluster. With a quarter of the packets lost, one objection in sixteen
	// would get lost, and a live node would be declared dead.
	m.RetransmitMult = retransmits
	// Packets are filled before they are compressed, so compression saves none, and costs more than all else in them.
	m.EnableCompression = false
	// A node may come back under another address as soon as its old process is
	// dead. The incarnations tell its processes apart.
	m.DeadNodeReclaimTime = time.Nanosecond
	return m
}

// start joins memberlist with the node's own name and address.
func (g *gossip) start(cfg Config, transport memberlist.NodeAwareTransport, advertise string) error {
	host, port, err := splitAddr(advertise)
	if err != nil {
		return err
	}
	m := GossipConfig(g.timing)
	m.Name, m.Transport = cfg.Name, transport
	m.AdvertiseAddr, m.AdvertisePort = host, port
	m.BindAddr, m.BindPort = host, port
	m.Logger = stdLogger(g.log)
	m.UDPBufferSize -= peer.Overhead // in a closed cluster, packets get longer
	m.Delegate, m.Events, m.Alive, m.Merge, m.Conflict = g, g, g, g, g
	m.Ping, m.DisableTcpPingsForNode = g, g.skipsTCPProbe
	g.config = m
	g.list, err = memberlist.Create(m)
	if err != nil {
		return inUse("gossip address", advertise, err)
	}
	return nil
}

// splitAddr returns the IP address and port of a host:port, because memberlist
// advertises an IP address.
func splitAddr(addr string) (string, int, error) {
	host, p, err := net.SplitHostPort(addr)
	if err != nil {
		return "", 0, err
	}
	port, err := strconv.Atoi(p)
	if err != nil {
		return "", 0, err
	}
	if net.ParseIP(host) == nil {
		ips, err := net.LookupIP(host)
		if err != nil || len(ips) == 0 {
			return "", 0, fsm.Errorf(fsm.Invalid, "advertised address", addr, "does not resolve: %v", err).
				WithHint("set it to this machine's IP address, or to \"auto\"")
		}
		host = ips[0].String()
	}
	return host, port, nil
}

// joinOnce contacts all addresses once, at the same time. It returns an error
// only for a peer of another cluster. Other failures are logged when they change.
func (g *gossip) joinOnce(ctx context.Context, addrs []string) error {
	results := make(chan error, len(addrs))
	for _, addr := range addrs {
		if !g.wg.Go(func() {
			_, err := g.list.Join([]string{addr})
			g.report(addr, err)
			results <- err
		}) {
			return nil
		}
	}
	var refused error
	for range addrs {
		select {
		case err := <-results:
			if text, is := peer.ForeignIn(err); is {
				refused = fsm.Errorf(fsm.Conflict, "cluster", "", "%s", text).
					WithHint("this data directory belongs to another cluster, not that of the join peers: fix --join, or use another --data-dir")
			} else if text, is := peer.KeylessIn(err); is {
				refused = fsm.Errorf(fsm.Conflict, "", "", "the cluster cannot be joined: %s", text)
			}
		case <-ctx.Done():
			return refused
		}
	}
	return refused
}

// report logs the result of an attempt to join, when it differs from the last
// one.
func (g *gossip) report(addr string, err error) {
	if !slices.Contains(g.join, addr) {
		return // a member, which may start later or be gone
	}
	text := ""
	if err != nil {
		text = err.Error()
	}
	before, known := g.lastErr.Swap(addr, text)
	switch {
	case known && before == text:
	case err != nil:
		g.log.Warn("cannot reach join peer; will retry", "peer", addr, "error", lastLine(err))
	case known:
		g.log.Info("join peer is reachable again", "peer", addr)
	}
}

// lastLine returns the innermost error, without memberlist's list of nested ones.
func lastLine(err error) string {
	for u := errors.Unwrap(err); u != nil; u = errors.Unwrap(err) {
		err = u
	}
	return err.Error()
}

// keepJoining regularly contacts the join peers that are not members. This
// connects nodes that start together, healed partitions, and nodes that have
// moved.
func (g *gossip) keepJoining(ctx context.Context) {
	backoff := async.Backoff{First: g.timing.Rejoin / 32, Max: g.timing.Rejoin}
	wait := backoff.First
	for async.Sleep(ctx, async.Jitter(wait)) {
		if missing := g.missing(); len(missing) > 0 {
			if err := g.joinOnce(ctx, missing); err != nil {
				g.log.Error("join peer belongs to another cluster", "error", err)
			}
		}
		// Be quick while the cluster is being founded, slow afterwards.
		wait = backoff.Next(wait)
		if !hasLeader(g.raft) {
			wait = min(wait, g.timing.Rejoin/8)
		}
	}
}

// missing lists the join peers, and the members, that are not alive by gossip. A node
// whose join peers are all gone for good finds the others by it. In a large cluster it lists one of them.
func (g *gossip) missing() []string {
	alive := map[string]bool{}
	for _, row := range g.dir.all() {
		if row.gossip == StatusAlive {
			alive[row.Gossip], alive[row.Peer] = true, true
		}
	}
	list := slices.Clone(g.join)
	if all := g.raft.servers(); g.closed {
		for _, name := range all.names() {
			list = append(list, all.addr(name))
		}
	}
	list = slices.DeleteFunc(list, func(addr string) bool { return addr == "" || alive[addr] })

	if g.raft.servers().isLarge() { // all others try as well, and gossip spreads what one finds
		return sample(list, 1)
	}
	return list
}

// announce spreads the node's own entry after a change.
func (g *gossip) announce() {
	g.wg.Go(func() {
		g.announcing <- struct{}{}
		defer func() { <-g.announcing }()
		// This waits for the first packets only; the others are sent later.
		if err := g.list.UpdateNode(g.timing.Gossip); err != nil {
			g.log.Debug("gossip broadcast of node metadata timed out", "error", err)
		}
	})
}

// stop ends gossip. With leave it first tells the others that the node stops.
func (g *gossip) stop(leave bool) {
	if g.list == nil {
		return
	}
	if leave {
		if err := g.list.Leave(byeTimeout); err != nil {
			g.log.Debug("cannot leave the gossip pool gracefully", "error", err)
		}
	}
	if err := g.list.Shutdown(); err != nil {
		g.log.Warn("cannot stop gossip", "error", err)
	}
	g.wg.Wait()
}

// NodeMeta implements [memberlist.Delegate]: zone and addresses of this node.
func (g *gossip) NodeMeta(limit int) []byte {
	meta := encodeMeta(g.dir.me())
	if len(meta) > limit {
		return nil // Open has checked the length
	}
	return meta
}

// NotifyMsg implements [memberlist.Delegate].
func (g *gossip) NotifyMsg([]byte) {}

// GetBroadcasts implements [memberlist.Delegate].
func (g *gossip) GetBroadcasts(int, int) [][]byte { return nil }

// LocalState implements [memberlist.Delegate]: the address book.
func (g *gossip) LocalState(bool) []byte {
	b, err := json.Marshal(g.dir.book())
	if err != nil || len(b) > maxGossipState {
		return nil
	}
	return b
}

// MergeRemoteState implements [memberlist.Delegate].
func (g *gossip) MergeRemoteState(buf []byte, _ bool) {
	var book []peerInfo
	if len(buf) > maxGossipState || json.Unmarshal(buf, &book) != nil {
		return
	}
	for _, i := range book {
		g.dir.learn(i)
	}
}

// NotifyAlive implements [memberlist.AliveDelegate]. It refuses nodes of another
// cluster.
func (g *gossip) NotifyAlive(n *memberlist.Node) error {
	i, err := decodeMeta(n.Name, n.Meta)
	if err != nil {
		return err
	}
	return g.checkCluster(i)
}

// NotifyMerge implements [memberlist.MergeDelegate].
func (g *gossip) NotifyMerge(nodes []*memberlist.Node) error {
	for _, n := range nodes {
		if i, err := decodeMeta(n.Name, n.Meta); err == nil && n.State == memberlist.StateAlive {
			if err := g.checkCluster(i); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkCluster returns an error for a node of another cluster.
func (g *gossip) checkCluster(i peerInfo) error {
	me := g.dir.me()
	if peer.Foreign(me.Cluster, i.Cluster) {
		return &peer.ForeignError{Node: i.Name, Theirs: i.Cluster, Ours: me.Cluster}
	}
	return nil
}

// NotifyConflict implements [memberlist.ConflictDelegate]. The address book
// already has the newer process, so the conflict resolves itself.
func (g *gossip) NotifyConflict(_, other *memberlist.Node) {
	if i, err := decodeMeta(other.Name, other.Meta); err == nil {
		g.dir.learn(i)
	}
}

// NotifyJoin implements [memberlist.EventDelegate].
func (g *gossip) NotifyJoin(n *memberlist.Node) {
	g.NotifyUpdate(n)
	if n.Name != g.config.Name { // this node joins itself before memberlist's lock guards the settings
		g.fitToSize()
	}
}

// fitToSize gives a large cluster no packets beyond its probes, and its suspects twice the time to object. With the settings
// of a small one, a few late responses cause so much gossip that more responses are late. memberlist reads both
// settings under the lock that it holds during [gossip.NotifyJoin] and [gossip.NotifyLeave].
func (g *gossip) fitToSize() {
	fanout, suspicion := smallFanout, g.timing.SuspicionMult
	if len(g.dir.book()) > maxSmallGossip {
		fanout, suspicion = largeFanout, 2*suspicion
	}

	if g.config.GossipNodes != fanout {
		g.config.GossipNodes, g.config.SuspicionMult = fanout, suspicion
	}
}

// AckPayload implements [memberlist.PingDelegate]. memberlist calls it only for probes that arrive by UDP.
func (g *gossip) AckPayload() []byte {
	g.probedAt.Store(new(time.Now()))
	return encodeLinkNotice(g.brokenLinks())
}

// heardUDPWithin reports whether a probe, or the response to one, has lately arrived by UDP.
func (g *gossip) heardUDPWithin(d time.Duration) bool {
	isRecent := func(at *time.Time) bool { return at != nil && time.Since(*at) < d }
	return isRecent(g.probedAt.Load()) || isRecent(g.ackedAt.Load())
}

// NotifyPingComplete implements [memberlist.PingDelegate].
func (g *gossip) NotifyPingComplete(n *memberlist.Node, _ time.Duration, payload []byte) {
	g.ackedAt.Store(new(time.Now()))
	g.dir.noteLinks(n.Name, payload)

	// Each node that is asked to repeat a late probe adds four packets. Only the calling goroutine reads the setting.
	g.config.IndirectChecks = smallIndirectProbes
	if g.raft.servers().isLarge() {
		g.config.IndirectChecks = largeIndirectProbes
	}
}

// skipsTCPProbe reports whether a late probe is not repeated by TCP. That is meant for networks that drop UDP. In a
// large cluster where UDP works, its handshake would only add to the load that has made the response late.
func (g *gossip) skipsTCPProbe(string) bool {
	acked := g.ackedAt.Load()
	return acked != nil && time.Since(*acked) < silenceWindow && g.raft.servers().isLarge()
}

// NotifyUpdate implements [memberlist.EventDelegate].
func (g *gossip) NotifyUpdate(n *memberlist.Node) {
	i, err := decodeMeta(n.Name, n.Meta)
	if err != nil {
		return
	}
	g.dir.learn(i)
	g.dir.mark(n.Name, i.Inc, StatusAlive)
}

// NotifyLeave implements [memberlist.EventDelegate].
func (g *gossip) NotifyLeave(n *memberlist.Node) {
	if i, err := decodeMeta(n.Name, n.Meta); err == nil {
		if row, ok := g.dir.get(n.Name); ok && row.gossip != StatusLeft {
			g.dir.mark(n.Name, i.Inc, StatusDead)
		}
	}
	g.fitToSize()
}
