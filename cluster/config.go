package cluster

import (
	"cmp"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/cluster/safeguard"
	"github.com/pacelinehq/paceline/fsm"
)

// The log stores that a data directory may hold.
const (
	// LogStoreBolt keeps the log in one bbolt file.
	LogStoreBolt = "boltdb"
	// LogStoreWAL keeps it in segment files that are appended to.
	LogStoreWAL = "wal"
)

// Config configures one node.
type Config struct {
	// Name identifies the node. It is unique in the cluster and never changes.
	Name string
	// Zone is where the node stands; voters are spread over zones.
	Zone string
	// DataDir holds the log, the snapshots and the identity file.
	DataDir string
	// Incarnation distinguishes the processes of a node. It must grow with every
	// start, as the start time in nanoseconds does.
	Incarnation uint64
	// Clock is the machine's clock; nil means [time.Now].
	Clock func() time.Time

	// PeerAddr and GossipAddr are the addresses to listen on.
	PeerAddr   string
	GossipAddr string
	// AdvertisePeer and AdvertiseGossip are the addresses that other nodes dial:
	// "" for the address listened on, "auto" for the IP address that leads to the
	// join peers, or a host or host:port.
	AdvertisePeer   string
	AdvertiseGossip string
	// APIAddr is the address for clients. Other nodes learn it by gossip.
	APIAddr string

	// BootstrapExpect is the number of nodes that found the cluster.
	BootstrapExpect int
	// Join lists the gossip addresses of nodes to join. It may include this
	// node's own.
	Join []string

	// NonVoter keeps this node from being promoted to a voter. It does not demote one.
	NonVoter bool
	// MaxVoters limits the number of voters. Further nodes only hold the state.
	MaxVoters int
	// DeadVoterGrace is how long a voter may be dead before it is removed.
	DeadVoterGrace time.Duration
	// HoldFeatureLevel keeps the cluster's feature level from rising above this one while the node
	// is a member, so that an upgrade can be rolled back. It lowers no level; 0 holds nothing.
	HoldFeatureLevel int
	// HoldsForTakeover says that HoldFeatureLevel is no operator's, but the newest level of a process that may still have to return.
	// Until [Cluster.AllowFeatureLevel], the node then looks like that process, and no status reports a hold.
	HoldsForTakeover bool

	// Timing is the set of timers; the zero value means LAN.
	Timing Timing
	// LogStore names the store of the Raft log; by default it is the one that the
	// data directory has, and "wal" for a new one.
	LogStore string

	// Keys close the cluster to all but its members. nil leaves the ports between nodes
	// open to everybody.
	Keys *Keys

	// Trail keeps who has changed what; nil for nothing.
	Trail Trail
	// OnOldLog is called when another node remembers entries that this node has acknowledged and its log lacks, as on
	// a cloned or reverted disk. last is the log's last index. The log is given up only after the call has succeeded;
	// an error stops the node. It may be nil.
	OnOldLog func(last uint64) error
	// OnLoss is called before the node gives up entries that were, or may have been, committed, because the leader
	// lacks them. They are given up only after the call has succeeded. It may be called twice for one loss, and may be nil.
	OnLoss func(Loss) error
	// OnDropout is called on the leader when a follower responds again after a silence of several seconds, during which
	// another follower kept responding. A restart is such a silence too; the follower's incarnation tells them apart.
	// It must not block, and may be nil.
	OnDropout func(follower string, incarnation uint64)
	// Conditions returns this node's current conditions, which the replicated state has only seconds later.
	// It must not block, and may be nil.
	Conditions func() []fsm.NodeCondition
	// DiskRestartDelay is how long a node whose disk has failed waits before it tests whether it can restart. Raise it
	// after each such restart: a disk may pass the test and fail again.
	DiskRestartDelay time.Duration

	// Logger takes the node's log; nil discards it.
	Logger *slog.Logger
	// Metrics is the registry for the node's metrics; nil for none.
	Metrics prometheus.Registerer
	// Network and Storage replace the real ones; nil means the real ones.
	Network Network
	Storage Storage
	// Omit is for this module's tests, which prove that they fail without a check.
	Omit safeguard.Set
}

// Trail is a node's audit trail. It follows what the node applies, and must not hold it up.
type Trail interface {
	// Applied takes the records of the entries up to an index.
	Applied(to uint64, records []fsm.AuditRecord)
	// Jumped says that the state was replaced by one of another index.
	Jumped(to uint64)
	// Sync returns when everything that was applied is on disk, or cannot be written. The
	// log is shortened after it.
	Sync()
}

type noTrail struct{}

func (noTrail) Applied(uint64, []fsm.AuditRecord) {}
func (noTrail) Jumped(uint64)                     {}
func (noTrail) Sync()                             {}

// Timing is a set of timers that fit each other.
type Timing struct {
	// Heartbeat, Election, Lease and Commit are Raft's.
	Heartbeat, Election, Lease, Commit time.Duration
	// Patience is the upper limit for Heartbeat and Election, which grow while
	// heartbeats arrive late. It also delays the next election after a machine
	// has vanished.
	Patience time.Duration
	// DiskStall is how long an append or an apply may take before a leader
	// hands over.
	DiskStall time.Duration
	// PeerTimeout bounds a call between nodes that has no other deadline.
	PeerTimeout time.Duration
	// Redial limits the dial that decides whether a silent leader is dead.
	// Stagger is the delay between the candidates that follow it.
	Redial, Stagger time.Duration
	// Probe, ProbeTimeout, Gossip and PushPull are memberlist's, as is
	// SuspicionMult.
	Probe, ProbeTimeout, Gossip, PushPull time.Duration
	SuspicionMult                         int
	// Rejoin is the time between two attempts to reach join peers that are not
	// members.
	Rejoin time.Duration
	// Stuck is how long a node may refuse entries that its leader commits before
	// it gives up its log.
	Stuck time.Duration
	// Reconcile is how often the leader checks the members.
	Reconcile time.Duration
	// Digest is how often states are compared.
	Digest time.Duration
	// SnapshotInterval, SnapshotThreshold and TrailingLogs decide when the log is
	// compacted.
	SnapshotInterval                time.Duration
	SnapshotThreshold, TrailingLogs uint64
}

// LAN returns the timers for machines within a few milliseconds of each other.
func LAN() Timing {
	return Timing{
		Heartbeat: 200 * time.Millisecond, Election: 200 * time.Millisecond, Lease: 200 * time.Millisecond,
		Patience: time.Second, Commit: 25 * time.Millisecond, DiskStall: 350 * time.Millisecond, PeerTimeout: 2 * time.Second,
		Redial: 50 * time.Millisecond, Stagger: 40 * time.Millisecond,
		Probe: 500 * time.Millisecond, ProbeTimeout: 200 * time.Millisecond, Gossip: 100 * time.Millisecond,
		PushPull: 7 * time.Second, SuspicionMult: 3,
		Rejoin: 4 * time.Second, Stuck: 10 * time.Second, Reconcile: 500 * time.Millisecond, Digest: 2 * time.Second,
		SnapshotInterval: 30 * time.Second, SnapshotThreshold: 8192, TrailingLogs: 4096,
	}
}

// WAN returns the timers for machines up to about 200 ms apart.
func WAN() Timing {
	t := LAN()
	t.Heartbeat, t.Election, t.Lease = 1500*time.Millisecond, 1500*time.Millisecond, 1500*time.Millisecond
	t.Patience = 1500 * time.Millisecond
	t.Commit, t.DiskStall, t.PeerTimeout = 50*time.Millisecond, 1500*time.Millisecond, 8*time.Second
	t.Redial, t.Stagger = time.Second, 400*time.Millisecond
	t.Probe, t.ProbeTimeout, t.Gossip = 2*time.Second, time.Second, 300*time.Millisecond
	t.PushPull, t.SuspicionMult = 20*time.Second, 4
	t.Rejoin, t.Reconcile, t.Digest = 10*time.Second, 2*time.Second, 5*time.Second
	return t
}

// fields collects the problems of a configuration.
type fields []fsm.FieldError

// check adds a problem unless ok is true.
func (f *fields) check(ok bool, field, format string, args ...any) {
	if !ok {
		*f = append(*f, fsm.FieldError{Field: field, Message: fmt.Sprintf(format, args...)})
	}
}

// normalised returns c with its defaults, or one error that lists every invalid
// field.
func (c Config) normalised() (Config, error) {
	if c.Timing == (Timing{}) {
		c.Timing = LAN()
	}
	c.MaxVoters = cmp.Or(c.MaxVoters, 5)
	c.DeadVoterGrace = cmp.Or(c.DeadVoterGrace, 10*time.Minute)
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Trail == nil {
		c.Trail = noTrail{}
	}
	var f fields
	f.check(fsm.ValidName(c.Name), "name", "must match %s", fsm.NamePattern)
	f.check(c.Zone == "" || fsm.ValidName(c.Zone), "zone", "must match %s", fsm.NamePattern)
	f.check(c.DataDir != "" || c.Storage != nil, "dataDir", "is required")
	f.check(c.Incarnation > 0, "incarnation", "is required")
	f.address("peerAddr", c.PeerAddr)
	f.address("gossipAddr", c.GossipAddr)
	f.advertise("advertisePeer", c.AdvertisePeer, c.PeerAddr, c.Join)
	f.advertise("advertiseGossip", c.AdvertiseGossip, c.GossipAddr, c.Join)
	f.check(c.BootstrapExpect >= 1 && c.BootstrapExpect <= 9, "bootstrapExpect", "must be between 1 and 9")
	f.check(c.BootstrapExpect <= 1 || len(c.Join) > 0, "join", "is required when more than one node is expected")
	for _, j := range c.Join {
		f.address("join", j)
	}
	f.check(c.MaxVoters >= 1 && c.MaxVoters <= 9, "maxVoters", "must be between 1 and 9")
	f.check(c.MaxVoters >= c.BootstrapExpect, "maxVoters", "must be at least bootstrapExpect")
	f.check(c.DeadVoterGrace > 0, "deadVoterGrace", "must be positive")
	canHold := c.HoldFeatureLevel >= fsm.OldestLevel && c.HoldFeatureLevel <= fsm.NewestLevel
	f.check(c.HoldFeatureLevel == 0 || canHold, "holdFeatureLevel", "must be between %d and %d", fsm.OldestLevel, fsm.NewestLevel)
	f.check(slices.Contains([]string{"", LogStoreBolt, LogStoreWAL}, c.LogStore), "logStore", "must be boltdb or wal")
	f.check(len(encodeMeta(c.self())) <= maxGossipMeta, "apiAddr", "is too long: the zone and addresses must fit in %d bytes of gossip metadata", maxGossipMeta)
	f = append(f, c.Timing.problems()...)
	if len(f) > 0 {
		return c, &fsm.Error{Kind: fsm.Invalid, Noun: "node configuration", Key: c.Name, Message: "is not valid", Fields: f}
	}
	return c, nil
}

// joinPeers returns the join addresses without the node's own.
func (c Config) joinPeers(me peerInfo) []string { return without(c.Join, me.Gossip, c.GossipAddr) }

// self returns the node's entry in the address book, before it listens.
func (c Config) self() peerInfo {
	me := peerInfo{
		Name: c.Name, Zone: c.Zone, Inc: c.Incarnation, Expect: c.BootstrapExpect, NonVoter: c.NonVoter, Level: fsm.NewestLevel, Tentative: true,
		Peer: cmp.Or(c.AdvertisePeer, c.PeerAddr), Gossip: cmp.Or(c.AdvertiseGossip, c.GossipAddr), API: c.APIAddr,
	}
	if c.HoldFeatureLevel != 0 {
		me.Level = c.HoldFeatureLevel
	}
	if c.HoldFeatureLevel != 0 && !c.HoldsForTakeover {
		me.Supports = fsm.NewestLevel
	}
	return me
}

// problems returns the invalid fields of the timers.
func (t Timing) problems() (f fields) {
	f.check(t.Heartbeat >= 10*time.Millisecond, "timing.heartbeat", "must be at least 10ms")
	f.check(t.Election >= t.Heartbeat, "timing.election", "must be at least the heartbeat timeout")
	f.check(t.Lease > 0 && t.Lease <= t.Heartbeat, "timing.lease", "must be positive and at most the heartbeat timeout")
	f.check(t.Commit >= time.Millisecond && t.Commit < t.Lease, "timing.commit", "must be at least 1ms and less than the lease timeout")
	for name, d := range map[string]time.Duration{
		"patience": t.Patience, "diskStall": t.DiskStall, "peerTimeout": t.PeerTimeout, "redial": t.Redial, "stagger": t.Stagger,
		"probe": t.Probe, "probeTimeout": t.ProbeTimeout, "gossip": t.Gossip, "pushPull": t.PushPull,
		"rejoin": t.Rejoin, "stuck": t.Stuck, "reconcile": t.Reconcile, "digest": t.Digest, "snapshotInterval": t.SnapshotInterval,
	} {
		f.check(d > 0, "timing."+name, "must be positive")
	}
	f.check(t.SuspicionMult > 0, "timing.suspicionMult", "must be positive")
	f.check(t.SnapshotThreshold > 0, "timing.snapshotThreshold", "must be positive")
	slices.SortFunc(f, func(a, b fsm.FieldError) int { return strings.Compare(a.Field, b.Field) })
	return f
}

// address checks that an address has the form host:port.
func (f *fields) address(field, addr string) {
	_, port, err := net.SplitHostPort(addr)
	if err == nil {
		_, err = strconv.ParseUint(port, 10, 16)
	}
	f.check(err == nil, field, "%q is not host:port", addr)
}

// advertise refuses addresses that other nodes cannot dial.
func (f *fields) advertise(field, advertise, bind string, join []string) {
	host, _, err := net.SplitHostPort(bind)
	if err != nil || advertise == "auto" {
		return
	}
	if advertise != "" {
		host = hostOf(advertise)
	}
	ip := net.ParseIP(host)
	if host == "" || (ip != nil && ip.IsUnspecified()) {
		f.check(false, field, "other nodes cannot dial %q; set it to this machine's address, or to \"auto\"", host)
		return
	}
	if ip == nil || !ip.IsLoopback() {
		return
	}
	for _, j := range join {
		if other := net.ParseIP(hostOf(j)); other != nil && !other.IsLoopback() {
			f.check(false, field, "is a loopback address, which %s cannot dial; set it to this machine's address, or to \"auto\"", j)
			return
		}
	}
}

// hostOf returns the host of host or host:port.
func hostOf(addr string) string {
	if host, _, err := net.SplitHostPort(addr); err == nil {
		return host
	}
	return addr
}

// advertised returns the address to advertise for a listener on bound. It finds
// the host for "auto", and adds the port when want has none.
func advertised(want, bound string, join []string) (string, error) {
	host, port, err := net.SplitHostPort(bound)
	if err != nil {
		return "", fmt.Errorf("listen address %q: %w", bound, err)
	}
	switch {
	case want == "":
	case want == "auto":
		if host, err = routeTo(join); err != nil {
			return "", err
		}
	default:
		host = hostOf(want)
		if _, p, err := net.SplitHostPort(want); err == nil && p != "0" {
			port = p
		}
	}
	return net.JoinHostPort(host, port), nil
}

// AdvertisedHost returns the host under which other nodes reach this one. Its
// arguments are the configured address to advertise, the address to listen on,
// and the join peers. The node uses the same rule for its peer port.
func AdvertisedHost(want, bind string, join []string) (string, error) {
	addr, err := advertised(want, bind, join)
	return hostOf(addr), err
}

// routeTo returns the local IP address that leads to the first reachable join
// peer, or out of the machine when there is none. It sends no packet.
func routeTo(join []string) (string, error) {
	missing := "there is no route to the other nodes"
	if len(join) == 0 {
		missing = "this machine has no default route"
		join = []string{"192.0.2.1:9"} // reserved for documentation: any route leads there
	}
	var last error
	for _, j := range join {
		conn, err := net.Dial("udp", j)
		if err != nil {
			last = err
			continue
		}
		host := hostOf(conn.LocalAddr().String())
		if err := conn.Close(); err != nil {
			return "", err
		}
		return host, nil
	}
	return "", fsm.Errorf(fsm.Invalid, "advertised address", "auto", "cannot be detected: %s (%v)", missing, last).
		WithHint("pass --advertise ADDRESS, with the IP address at which other nodes reach this machine")
}
