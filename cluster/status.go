package cluster

import (
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
)

// The roles of a member in Raft.
const (
	// RoleVoter takes part in elections and in commits.
	RoleVoter = "voter"
	// RoleNonVoter holds the state only.
	RoleNonVoter = "nonvoter"
)

// Status is one node's view of the cluster.
type Status struct {
	// Node is the node that answers.
	Node      string `json:"node"`
	ClusterID string `json:"clusterId,omitempty"`
	Leader    string `json:"leader,omitempty"`
	Term      uint64 `json:"term"`
	// Index is the last index applied on this node; Commit and Last are Raft's.
	Index  uint64 `json:"index"`
	Commit uint64 `json:"commit"`
	Last   uint64 `json:"last"`

	Members []Member `json:"members"`
	Quorum  Quorum   `json:"quorum"`

	// LogStoreMs is how long the last append to the log took.
	LogStoreMs float64 `json:"logStoreMs"`
	// DigestAlarm says which nodes' states differ, "" for none.
	DigestAlarm string `json:"digestAlarm,omitempty"`
	// Problem is why this node does not serve, "" when it does.
	Problem string `json:"problem,omitempty"`
	// Foreign lists the nodes of other clusters that this node is in contact with.
	Foreign []ForeignPeer `json:"foreign,omitempty"`
}

// Member is one node of the cluster, as the answering node sees it.
type Member struct {
	Name   string       `json:"name"`
	Role   string       `json:"role"`
	Status MemberStatus `json:"status"`
	Zone   string       `json:"zone,omitempty"`
	API    string       `json:"api,omitempty"`
	Peer   string       `json:"peer,omitempty"`
	// LastContactMs is how long ago this node last heard the member, -1 for
	// never.
	LastContactMs int64 `json:"lastContactMs"`
	// HeldFeatureLevel is the member's [Config.HoldFeatureLevel], if it supports a higher level.
	HeldFeatureLevel int `json:"heldFeatureLevel,omitempty"`
	// Problem is why a voter is not healthy, such as "has a full disk". It is "" for healthy voters and for non-voters.
	Problem string `json:"problem,omitempty"`
}

// Quorum says how many more voters the cluster can lose.
type Quorum struct {
	Voters  int `json:"voters"`
	Healthy int `json:"healthy"`
	// CanLose is how many more voters may fail before writes stop. It is below 0 only if too few
	// voters are alive: one with a full disk still stores entries until its log needs a new segment.
	CanLose int `json:"canLose"`
}

// Status returns this node's view of the cluster.
func (c *Cluster) Status() Status {
	s := Status{Node: c.cfg.Name, ClusterID: c.dir.me().Cluster, Index: c.position(), Members: []Member{}, Problem: c.trouble()}
	now := c.consensus.status()
	if !now.started {
		return s
	}
	s.Leader, _ = c.consensus.leader()
	s.Term, s.Commit, s.Last = now.term, now.commit, now.last
	s.Foreign = c.foreign.list()
	s.DigestAlarm, _ = c.alarm.Load().(string)
	s.LogStoreMs = float64(c.consensus.files.took.Load()) / 1000
	for _, server := range c.consensus.servers() {
		s.Members = append(s.Members, c.member(server))
	}
	s.Quorum = quorumOf(s.Members)
	return s
}

// quorumOf counts the voters among some members.
func quorumOf(members []Member) (q Quorum) {
	alive := 0
	for _, m := range members {
		if m.Role != RoleVoter {
			continue
		}

		q.Voters++
		if m.Status == StatusAlive {
			alive++
		}
		if m.Problem == "" {
			q.Healthy++
		}
	}

	majority := q.Voters/2 + 1
	q.CanLose = max(q.Healthy-majority, min(alive-majority, 0))
	return q
}

// trouble returns the reason why this node does not serve, or "".
func (c *Cluster) trouble() string {
	waiting, _ := c.self.waiting.Load().(string)
	isBelowLevel := c.State().Level() > 0 && !c.HasLevel()
	second := c.SecondCluster()
	switch now, stop := c.consensus.status(), c.replica.stop.Load(); {
	case c.Err() != nil:
		return c.Err().Error()
	case !now.started:
		return "the node has not started"
	case c.self.role() == roleDamaged:
		return c.self.damage.Error() + "; waiting for a leader that has a quorum without this node"
	case stop != nil:
		return "the node has stopped applying the log: " + stop.err.Error()
	case now.isWithdrawn():
		return "the disk has stalled, so the node has withdrawn from Raft: " + now.diskFailure.Error()
	case now.stalled || now.isMirrored:
		return "the disk has stalled"
	case second != nil:
		return second.Error() + "; " + c.secondClusterHint()
	case hasLeader(c.consensus) && isBelowLevel:
		refusal := c.errBelowLevel()
		return refusal.Error() + "; " + refusal.Hint
	case hasLeader(c.consensus):
		return ""
	case waiting != "":
		return "waiting for the cluster: " + waiting
	case c.self.role().seeksAdmission():
		return "no leader; this node started without a log and cannot participate until a leader admits it"
	}
	return "no leader"
}

// member returns this node's view of one member.
func (c *Cluster) member(s raft.Server) Member {
	m := Member{Name: string(s.ID), Role: RoleNonVoter, Peer: string(s.Address), Status: StatusSuspect, LastContactMs: -1}
	if s.Suffrage == raft.Voter {
		m.Role = RoleVoter
		m.Problem = c.members.health.problemOf(m.Name)
	}
	row, ok := c.dir.get(m.Name)
	if !ok {
		return m
	}
	m.Zone, m.API, m.Peer = row.Zone, row.API, row.Peer
	m.HeldFeatureLevel = row.heldLevel()
	m.Status = row.status(m.Name == c.cfg.Name, 2*c.cfg.Timing.PeerTimeout)
	if m.Name == c.cfg.Name {
		m.LastContactMs = 0
	} else if !row.heard.IsZero() {
		m.LastContactMs = time.Since(row.heard).Milliseconds()
	}
	return m
}

// Ready returns nil when this node serves reads and writes, and otherwise the
// reason.
func (c *Cluster) Ready() error {
	switch halted := c.Halted(); {
	case c.self.role() == roleDamaged:
		return c.self.damage
	case halted != nil:
		return halted
	case c.DiskFailure() != nil:
		return errWithdrawn(c.DiskFailure())
	case c.consensus.status().isMirrored:
		return errHanging()
	case !hasLeader(c.consensus):
		return errLeaderless()
	case !c.reads.Confirmed():
		return errUnconfirmed()
	}
	return c.SecondCluster()
}

// DiskFailure returns the error of the write that has taken this node out of Raft, or nil. Once the disk accepts writes
// again, the node stops with [ErrRestart].
func (c *Cluster) DiskFailure() error { return c.consensus.diskFailure() }

// register adds the node's metrics to a registry, unless that is nil.
func (c *Cluster) register(r prometheus.Registerer) error {
	if r == nil {
		return nil
	}
	gauge := func(name, help string, f func() float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts(metricOpts(name, help)), f)
	}
	for _, metric := range append(c.met.all,
		gauge("term", "Raft term.", func() float64 { return float64(c.consensus.status().term) }),
		gauge("feature_level", "Feature level of the replicated state.", func() float64 { return float64(c.State().Level()) }),
		gauge("applied_index", "Last log index applied by this node.", func() float64 { return float64(c.position()) }),
		gauge("leader", "1 while this node is the leader.", func() float64 { return asFloat(c.consensus.status().leads()) }),
		gauge("stale_seconds", "Age of this node's state.", func() float64 { return c.Stale().Seconds() }),
		gauge("clock_offset_seconds", "How far the cluster's time is ahead of the median of the members' clocks, on the leader.", c.offsetSeconds),
		gauge("clock_offset_end_timestamp_seconds", "When that offset will end, on the leader; 0 unless it exceeds 2 s.", c.offsetEndSeconds),
		gauge("serving", "0 while this node has stopped applying the log.", func() float64 { return asFloat(c.Halted() == nil) }),
	) {
		if err := r.Register(metric); err != nil {
			return err
		}
	}
	return nil
}
