package cluster

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// steadyTime is how long a node must be alive before its new address is written
// into Raft's configuration. This is not urgent, because the address book has the
// new address. And it avoids a data race in Raft, whose replication reads the old
// address without a lock while it logs a broken stream.
const steadyTime = time.Second

// maxLagToVote is how many entries a node may be behind when it becomes a voter.
const maxLagToVote = 200

// minVoters is the number of voters that always stay. A cluster with fewer could
// not lose one.
const minVoters = 3

// memberView is the leader's view of one node.
type memberView struct {
	name    string
	zone    string
	peer    string
	status  MemberStatus
	since   time.Time // of status
	known   bool      // in the address book
	server  bool      // in Raft's configuration
	voter   bool
	address string // in Raft's configuration
	never   bool   // is configured as a non-voter
	self    bool   // is the leader, whose view this is
	caught  bool   // is up to date
	old     bool   // does not know the cluster's feature level
}

func (m memberView) healthy() bool { return m.status == StatusAlive }

// step is one change of Raft's configuration. The leader makes one at a time.
type step struct {
	action stepAction
	member memberView
	why    string
}

// stepAction is the kind of a step.
type stepAction int

const (
	stepNone stepAction = iota
	stepAdd             // as a non-voter, first of all
	stepReaddress
	stepPromote
	stepDemote
	stepRemove
)

// plan returns the next change of the members, if one is due. It is a pure
// function.
//
//	known by gossip ──add──► non-voter ──caught up, voters wanted──► voter
//	                             ▲──────all alive, one too many───────┘
//	voter or non-voter ──dead for longer than grace, quorum stays healthy──► removed
func plan(members []memberView, now time.Time, maxVoters, expect int, grace time.Duration) step {
	for _, m := range members {
		switch {
		case m.known && !m.server && m.healthy() && !m.old:
			return addressFree(members, step{stepAdd, m, "it has joined"})
		case m.server && m.known && m.healthy() && m.address != m.peer && now.Sub(m.since) > steadyTime:
			return addressFree(members, step{stepReaddress, m, "it has another address"})
		}
	}
	voters, healthy, able := 0, 0, 0
	zones := map[string]int{}
	for _, m := range members {
		if m.voter {
			voters++
			if m.healthy() {
				healthy++
				zones[m.zone]++
			}
		}
		if m.server && m.healthy() && (m.voter || !m.never) {
			able++
		}
	}
	// An even number of voters tolerates no more failures than one voter less.
	want := min(maxVoters, able)
	if want%2 == 0 {
		want--
	}
	if healthy < want {
		if m, ok := bestCandidate(members, zones); ok {
			return step{stepPromote, m, "a voter is wanted"}
		}
	}
	// When a failed voter comes back, there is one voter too many. While a voter is
	// away no other is demoted. Three voters always stay, because fewer would
	// keep fewer copies of acknowledged writes.
	if healthy == voters && voters > max(want, minVoters) {
		if m, ok := leastNeeded(members, zones, now); ok {
			return step{stepDemote, m, "there is a voter too many"}
		}
	}
	floor := min(minVoters, expect)
	for _, m := range members {
		gone := m.server && (m.status == StatusDead || m.status == StatusLeft) && now.Sub(m.since) > grace
		switch {
		case !gone:
		case !m.voter:
			return step{stepRemove, m, "it was gone for longer than the grace time"}
		case voters-1 >= floor && healthy >= (voters-1)/2+1 && healthy > voters/2:
			return step{stepRemove, m, "it was gone for longer than the grace time"}
		}
	}
	return step{}
}

// addressFree returns the step, or first a step that takes the new address from
// its former owner in Raft's configuration. Raft refuses to give two nodes one
// address, so a new node at the address of a lost one would wait for ever, as
// would two nodes that have exchanged addresses. When two live nodes claim the
// same address, neither gets the other's: Raft's refusal is logged, and the
// operator has to correct one of them.
func addressFree(members []memberView, s step) step {
	for _, other := range members {
		claims := other.known && other.healthy() && other.peer == other.address
		if other.server && other.name != s.member.name && other.address == s.member.peer && !claims {
			other.peer = string(raftAddress(other.name))
			return step{stepReaddress, other, "its address is another node's now"}
		}
	}
	return s
}

// leastNeeded returns the voter to demote, from the zone with the most voters. It
// is never the leader, and there is none while a voter has only just come back.
func leastNeeded(members []memberView, zones map[string]int, now time.Time) (least memberView, ok bool) {
	for _, m := range members {
		switch {
		case !m.voter:
			continue
		case now.Sub(m.since) <= steadyTime:
			return memberView{}, false
		case m.self:
			continue
		}
		if !ok || zones[m.zone] >= zones[least.zone] {
			least, ok = m, true
		}
	}
	return least, ok
}

// bestCandidate returns the non-voter to promote, from the zone with the fewest
// voters.
func bestCandidate(members []memberView, zones map[string]int) (best memberView, ok bool) {
	for _, m := range members {
		if !m.server || m.voter || m.never || !m.healthy() || !m.caught {
			continue
		}
		if !ok || zones[m.zone] < zones[best.zone] {
			best, ok = m, true
		}
	}
	return best, ok
}

// tendMembers keeps Raft's configuration in line with the nodes that exist. It
// runs on the leader.
func (c *Cluster) tendMembers(ctx context.Context, _ uint64) error {
	for {
		changed := c.dir.changed.Wait()
		s := plan(c.view(ctx), time.Now(), c.cfg.MaxVoters, c.cfg.BootstrapExpect, c.cfg.DeadVoterGrace)
		if s.action != stepNone {
			if err := c.takeStep(ctx, s); err != nil {
				if ctx.Err() != nil {
					return nil
				}
				c.log.Warn("changing the members failed; it will be tried again", "member", s.member.name, "error", err)
			} else if async.Sleep(ctx, retryWaitMin) {
				continue
			}
		} else {
			c.raiseLevel(ctx)
			c.dropAbandonedRestore(ctx)
		}
		t := time.NewTimer(c.cfg.Timing.Reconcile)
		select {
		case <-changed:
			// Several entries of the address book change together.
			async.Sleep(ctx, retryWaitMax/5)
		case <-t.C:
		case <-ctx.Done():
		}
		t.Stop()
		if ctx.Err() != nil {
			return nil
		}
	}
}

// view returns what this node knows about every member.
func (c *Cluster) view(ctx context.Context) []memberView {
	quiet := 2 * c.cfg.Timing.PeerTimeout
	byName := map[string]*memberView{}
	var order []string
	row := func(name string) *memberView {
		if byName[name] == nil {
			byName[name] = &memberView{name: name, status: StatusSuspect}
			order = append(order, name)
		}
		return byName[name]
	}
	for _, s := range c.raft.GetConfiguration().Configuration().Servers {
		m := row(string(s.ID))
		m.server, m.voter, m.address = true, s.Suffrage == raft.Voter, string(s.Address)
	}
	cluster, level := c.dir.me().Cluster, c.State().Level()
	if level == fsm.LevelFirst {
		level = 0 // processes of the first release do not say their level
	}
	for _, r := range c.dir.all() {
		if peer.Foreign(r.Cluster, cluster) || c.wasRemoved(r.peerInfo) {
			continue
		}
		m := row(r.Name)
		m.known, m.zone, m.peer, m.never = true, r.Zone, r.Peer, r.NonVoter
		m.self, m.old = r.Name == c.cfg.Name, r.Level < level
		m.status, m.since = r.status(m.self, quiet), r.since
	}
	slices.Sort(order)
	list := make([]memberView, 0, len(order))
	for _, name := range order {
		m := byName[name]
		if m.server && !m.voter && m.healthy() && !m.never {
			p, err := c.ask(ctx, c.cfg.Timing.PeerTimeout, name)
			// A node that restarts with an empty log does not vote, however short the leader's is.
			m.caught = err == nil && !p.Outside && (p.Last > 0 && p.Position+maxLagToVote >= c.apply.position() || c.wasVoter(name))
		}
		list = append(list, *m)
	}
	return list
}

// wasVoter reports whether a node lost its vote because its log was empty. It
// becomes a voter again without first catching up.
func (c *Cluster) wasVoter(name string) bool {
	row, _ := c.dir.get(name)
	c.mu.Lock()
	defer c.mu.Unlock()
	inc, was := c.demoted[name]
	return was && inc <= row.Inc
}

// isNewcomer reports whether a node has no vote in this node's Raft configuration,
// and was not removed from it. This node may have missed its joining, or only its promotion.
func (c *Cluster) isNewcomer(name string) bool {
	row, _ := c.dir.get(name)
	row.Name = name
	return c.running.Load() && !slices.Contains(c.voters(), name) && !c.wasRemoved(row.peerInfo)
}

// isConfigured reports whether Raft's configuration has a node.
func (c *Cluster) isConfigured(name string) bool { return slices.Contains(c.members(), name) }

// wasRemoved reports whether this process of a node was removed. The state knows
// all removals; this process remembers its own until they are in the state.
func (c *Cluster) wasRemoved(i peerInfo) bool {
	if c.State().NodeRemoved(i.Name, i.Inc) {
		return true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	inc, was := c.removed[i.Name]
	if was && i.Inc > inc {
		delete(c.removed, i.Name)
		return false
	}
	return was
}

// takeStep makes one change of the members.
func (c *Cluster) takeStep(ctx context.Context, s step) error {
	m := s.member
	id, addr := raft.ServerID(m.name), raft.ServerAddress(m.peer)
	var f raft.IndexFuture
	switch s.action {
	case stepAdd:
		c.log.Info("a node joins", "member", m.name, "address", m.peer)
		f = c.raft.AddNonvoter(id, addr, 0, c.cfg.Timing.PeerTimeout)
	case stepReaddress:
		c.log.Info("a node is given another address", "member", m.name, "why", s.why, "from", m.address, "to", m.peer)
		if m.voter {
			f = c.raft.AddVoter(id, addr, 0, c.cfg.Timing.PeerTimeout)
		} else {
			f = c.raft.AddNonvoter(id, addr, 0, c.cfg.Timing.PeerTimeout)
		}
	case stepPromote:
		c.log.Info("a node becomes a voter", "member", m.name)
		f = c.raft.AddVoter(id, addr, 0, c.cfg.Timing.PeerTimeout)
		c.mu.Lock()
		delete(c.demoted, m.name)
		c.mu.Unlock()
	case stepDemote:
		c.log.Info("a node becomes a non-voter", "member", m.name, "why", s.why)
		return c.takeVote(ctx, m.name, func() error { return c.await(ctx, c.raft.DemoteVoter(id, 0, c.cfg.Timing.PeerTimeout)) })
	case stepRemove:
		c.log.Warn("a node is removed", "member", m.name, "why", s.why)
		return c.removeHere(ctx, m.name)
	}
	return c.await(ctx, f)
}

// await waits for one of Raft's futures, or until ctx ends.
func (c *Cluster) await(ctx context.Context, f raft.Future) error {
	done := make(chan error, 1)
	if !c.raftWG.Go(func() { done <- awaitFuture(f, c.raftDown) }) {
		return errStopped()
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// serveMembers registers the methods for status, admission and removal.
func (c *Cluster) serveMembers() {
	c.Handle(methodStatus, c.handleStatus)
	c.Handle(methodAdmit, c.admit)
	for _, method := range []string{methodLeave, methodRemove, methodRenew, methodReset} {
		c.Handle(method, func(ctx context.Context, req []byte) ([]byte, error) {
			if !c.actsAsLeader() {
				return nil, peer.ErrNotLeader
			}
			return nil, c.removeChecked(ctx, method, string(req))
		})
	}
	c.Handle(methodRemoved, func(context.Context, []byte) ([]byte, error) {
		if err := c.markLeft(); err != nil {
			return nil, err
		}
		c.mu.Lock()
		leaving := c.leaving
		c.mu.Unlock()
		if leaving { // this node has asked for its removal, and stops gracefully
			return nil, nil
		}
		c.fail(fsm.Errorf(fsm.Conflict, "node", c.cfg.Name, "was removed from the cluster").
			WithHint("to let it join again, empty its directory %s, and start it with what `paceline node invite` prints on a member", c.cfg.DataDir))
		return nil, nil
	})
}

// sayBye tells the other nodes that this process stops, so that they need not
// detect it.
func (c *Cluster) sayBye(ctx context.Context) {
	body, err := json.Marshal(c.dir.me())
	if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, byeTimeout)
	defer cancel()
	var told async.Group
	for _, r := range c.dir.all() {
		if r.Name != c.cfg.Name && r.status(false, c.cfg.Timing.PeerTimeout) == StatusAlive {
			told.Go(func() {
				_, _ = c.port.Call(ctx, r.Name, peer.Core, methodBye, body) // gossip says it as well
			})
		}
	}
	told.Wait()
}
