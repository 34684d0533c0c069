package cluster

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// raftConfigurer is Raft as the members need it.
type raftConfigurer interface {
	raftAppender
	reconfigure(ctx context.Context, change raft.ConfigurationChangeCommand, name, addr string) (index uint64, err error)
	transfer(ctx context.Context, to string) error
}

// memberCaller reaches the other nodes, also with large requests.
type memberCaller interface {
	caller
	CallFiles(ctx context.Context, node, method string, req []byte) ([]byte, error)
}

// keyRenewer replaces the key of a closed cluster, which locks removed nodes out.
type keyRenewer interface {
	Closed() bool
	renewKey(ctx context.Context, removed string, reset bool) error
}

// members changes who belongs to the cluster. Any node takes a request; the leader acts.
type members struct {
	*process
	raft     raftConfigurer
	peers    memberCaller
	health   *voterHealth
	writes   writer
	keys     keyRenewer
	voteLock chan struct{} // held during takeVote
	demoted  sync.Map      // by name, the incarnations of voters that were admitted with an empty log
}

func newMembers(p *process, r raftConfigurer, peers memberCaller, w writer, keys keyRenewer) *members {
	health := &voterHealth{process: p, raft: r, peers: peers}
	return &members{process: p, raft: r, peers: peers, health: health, writes: w, keys: keys, voteLock: make(chan struct{}, 1)}
}

// tend keeps Raft's configuration in line with the nodes that exist. It runs on the leader.
func (ms *members) tend(ctx context.Context, term uint64) error {
	var logged string // the last failure, while it lasts
	level := &levelRaiser{members: ms}
	for ctx.Err() == nil {
		changed := ms.dir.changed.Wait()
		s := ms.nextStep(ctx)
		var err error
		if s.action != stepNone {
			if err = ms.takeStep(ctx, s); err == nil {
				async.Sleep(ctx, retryWaitMin)
				continue
			}
		}
		if err == nil {
			logged = ""
		} else if err.Error() != logged && ctx.Err() == nil {
			ms.log.Warn("membership change failed; will retry", "member", s.member.name, "error", err)
			logged = err.Error()
		}

		isRefused := fsm.KindOf(err) == fsm.Conflict // that can last, so the other work does not wait
		if s.action == stepNone || isRefused || !ms.HasLevel() {
			level.raise(ctx)
			ms.recordLeader(ctx, term)
			ms.dropAbandonedRestore(ctx)
		}
		waitChange(ctx, changed, ms.cfg.Timing.Reconcile)
		async.Sleep(ctx, retryWaitMax/5) // several entries of the address book change together
	}
	return nil
}

// nextStep plans the next change of the members. Only a node that would be promoted is asked whether it has caught up.
// Below the level no node is removed, because the state may not know the commands for that.
func (ms *members) nextStep(ctx context.Context) step {
	list := ms.view()
	for {
		s := plan(list, time.Now(), ms.cfg.MaxVoters, ms.cfg.DeadVoterGrace)
		isRemoval := s.action == stepRemove || s.action == stepWait
		if isRemoval && !ms.HasLevel() {
			return step{}
		}
		if s.action != stepPromote || ms.hasCaughtUp(ctx, s.member.name) {
			return s
		}

		behind := slices.IndexFunc(list, func(m memberView) bool { return m.name == s.member.name })
		list[behind].caught = false
	}
}

// hasCaughtUp reports whether a non-voter is healthy, and its log recent enough for it to vote: every commit may
// need the new voter. A node that restarts with an empty log does not vote, however short the leader's is.
func (ms *members) hasCaughtUp(ctx context.Context, name string) bool {
	ctx, cancel := context.WithTimeout(ctx, ms.cfg.Timing.PeerTimeout)
	defer cancel()

	p, err := ms.peers.ask(ctx, 0, name)
	if err != nil || p.Outside {
		return false
	}
	isRecent := p.Last > 0 && p.Position+maxLagToVote >= ms.replica.position()
	return ms.wasVoter(name) || (isRecent && ms.checkHealth(ctx, name) == "")
}

// view returns what this node knows about every member. It asks nobody, and supposes that all have caught up.
func (ms *members) view() []memberView {
	quiet := 2 * ms.cfg.Timing.PeerTimeout
	byName := map[string]*memberView{}
	row := func(name string) *memberView {
		if byName[name] == nil {
			byName[name] = &memberView{name: name, status: StatusSuspect}
		}
		return byName[name]
	}
	for _, s := range ms.raft.servers() {
		m := row(string(s.ID))
		m.server, m.voter, m.address = true, s.Suffrage == raft.Voter, string(s.Address)
	}
	cluster, level := ms.dir.me().Cluster, max(ms.replica.State().Level(), ms.oldestLevel)
	for _, r := range ms.dir.all() {
		if peer.Foreign(r.Cluster, cluster) || ms.wasRemoved(r.Name, r.Inc) {
			continue
		}
		m := row(r.Name)
		m.known, m.zone, m.peer, m.never = true, r.Zone, r.Peer, r.NonVoter
		m.self, m.old = r.Name == ms.cfg.Name, max(r.Level, r.Supports) < level
		m.kept = r.heldLevel() != 0 && r.heldLevel() >= level // a crash must not finish an upgrade
		m.status, m.since = r.status(m.self, quiet), r.since
		if m.status == StatusDead && r.heard.After(r.since) {
			m.since = r.heard
		}
	}
	kept := ms.replica.State().IrreplaceableNodes()
	list := make([]memberView, 0, len(byName))
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		m := byName[name]
		m.kept, m.caught = m.kept || kept[name], true
		m.sick = m.voter && ms.health.problemOf(name) != ""
		m.never = m.never || ms.replica.State().BarsVote(name)
		m.known = m.known && (m.server || !ms.replica.State().IsCondemned(name))
		list = append(list, *m)
	}
	return list
}

// wasVoter reports whether a node lost its vote because its log was empty. It
// becomes a voter again without first catching up.
func (ms *members) wasVoter(name string) bool {
	row, _ := ms.dir.get(name)
	inc, was := ms.demoted.Load(name)
	return was && inc.(uint64) <= row.Inc
}

// takeStep makes one change of the members.
func (ms *members) takeStep(ctx context.Context, s step) error {
	m, change := s.member, raft.AddNonvoter
	switch s.action {
	case stepAdd:
		ms.log.Info("adding node", "member", m.name, "address", m.peer)
	case stepReaddress:
		ms.log.Info("updating node address", "member", m.name, "why", s.why, "from", m.address, "to", m.peer)
		if m.voter {
			change = raft.AddVoter
		}
	case stepPromote:
		ms.log.Info("promoting node to voter", "member", m.name)
		ms.demoted.Delete(m.name)
		change = raft.AddVoter
	case stepDemote:
		ms.log.Info("demoting node to non-voter", "member", m.name, "why", s.why)
		return ms.takeVote(ctx, m.name, mustBeHealthy, func() error {
			_, err := ms.raft.reconfigure(ctx, raft.DemoteVoter, m.name, "")
			return err
		})
	case stepRemove:
		ms.log.Warn("removing node", "member", m.name, "why", s.why)
		return ms.removeHere(ctx, fsm.RemoveNode{Node: m.name, Dead: true, Peer: m.peer}, mustBeHealthy)
	case stepWait:
		others := without(ms.raft.servers().voters(), m.name)
		return errQuorumNeedsVote(m.name, len(others), ms.health.problemsOf(others))
	}
	_, err := ms.raft.reconfigure(ctx, change, m.name, m.peer)
	return err
}

// dropAbandonedRestore deletes the pieces of a restore that was interrupted. It
// runs on the leader.
func (ms *members) dropAbandonedRestore(ctx context.Context) {
	r := ms.replica.State().Restoring()
	if r == nil || !r.Abandoned(ms.replica.Now()) {
		return
	}
	ms.log.Warn("discarding an interrupted restore", "pieces", r.Pieces, "last", r.At)
	if err := record(ctx, ms.writes, fsm.CancelRestore{ID: r.ID, Pieces: r.Pieces}); err != nil {
		ms.log.Warn("cannot discard an interrupted restore; will retry", "error", err)
	}
}

// serveAdmit takes the vote of a node without a log away, with a majority that does
// not include that node. From then on, no node that lacks this entry can win an
// election, whatever the admitted node has forgotten. It runs on the leader; plan
// makes the node a voter again later.
func (ms *members) serveAdmit(ctx context.Context, who peerInfo) ([]byte, error) {
	term := ms.raft.leaderTerm()
	if term == 0 || who.Name == ms.cfg.Name {
		return nil, peer.ErrNotLeader
	}
	if row, known := ms.dir.get(who.Name); !known || row.Inc != who.Inc {
		return nil, fsm.Errorf(fsm.Conflict, "node", who.Name, "has not been seen in gossip since it started").WithHint("the node retries automatically")
	}
	if !ms.confirmTerm(ctx, ms.peers, ms.raft.servers().voters(), term, who.Name) {
		return nil, fsm.Errorf(fsm.NoLeader, "", "", "the cluster has no quorum without node %s", who.Name).
			WithHint("bring another voter back")
	}
	voted := ms.raft.servers().isVoter(who.Name)
	if voted {
		ms.log.Warn("a voter has an empty log; it cannot vote until it has rejoined", "member", who.Name)
	} else {
		ms.log.Info("admitting a node with an empty log as a non-voter", "member", who.Name)
	}

	var index uint64
	err := ms.takeVote(ctx, who.Name, mustStore, func() (err error) {
		index, err = ms.raft.reconfigure(ctx, raft.DemoteVoter, who.Name, "")
		return err
	})
	if err != nil {
		return nil, fsm.Errorf(fsm.Unavailable, "node", who.Name, "could not be admitted: %v", err).WithHint("the node retries automatically")
	}
	if voted {
		ms.demoted.Store(who.Name, who.Inc)
	}
	return notice{term: ms.raft.status().term, index: index}.encode(), nil
}

// RemoveMember removes another node from the cluster for good. It works on every
// node. It fails when the remaining voters would have no healthy quorum. Without
// force it also fails while the leader sees the node alive.
func (ms *members) RemoveMember(ctx context.Context, name string, force bool) error {
	if name == ms.cfg.Name {
		return fsm.Errorf(fsm.Conflict, "node", name, "cannot remove itself").WithHint("use `paceline node leave`, or send the request to another node")
	}
	if force {
		return ms.request(ctx, methodLeave, name)
	}
	return ms.request(ctx, methodRemove, name)
}

// RenewKey replaces the cluster key. With reset it also replaces or revokes all other
// means of access. It works on every node.
func (ms *members) RenewKey(ctx context.Context, reset bool) error {
	if !ms.keys.Closed() {
		return fsm.Errorf(fsm.Conflict, "", "", "the cluster has no cluster key").WithHint("see docs/security.md for how to secure the cluster")
	}
	if reset {
		return ms.request(ctx, methodReset, "")
	}
	return ms.request(ctx, methodRenew, "")
}

// request asks the leader, whoever that is, to remove a node or to renew the cluster key.
// methodLeave removes any node, methodRemove only one that is not alive.
func (ms *members) request(ctx context.Context, method, name string) error {
	ctx, cancel := withDeadline(fsm.WithRequestID(ctx, ""), defaultProposeWait) // a removal is several writes
	defer cancel()

	var leader string
	for wait := leaderBackoff.First; ; wait = leaderBackoff.Next(wait) {
		// A node that has been removed hears of no leader again. The last one can tell it so.
		if current, _ := ms.raft.leader(); current != "" || name != ms.cfg.Name {
			leader = current
		}

		err := peer.ErrNotLeader
		if leader != "" {
			_, err = ms.peers.call(ctx, 0, leader, method, []byte(name))
		}
		if name == ms.cfg.Name && peer.IsStranger(err) {
			return nil // the cluster has renewed its key without this node
		}
		if err == nil || isTold(err) {
			return err
		}
		if !async.Sleep(ctx, wait) {
			return errLeaderless()
		}
	}
}

// serveRequest returns the leader's side of request.
func (ms *members) serveRequest(method string) peer.Handler {
	return func(ctx context.Context, name []byte) ([]byte, error) {
		if !ms.raft.status().leads() {
			return nil, peer.ErrNotLeader
		}
		if !ms.HasLevel() {
			return nil, ms.errBelowLevel()
		}
		if method == methodRenew || method == methodReset {
			return nil, ms.keys.renewKey(ctx, "", method == methodReset)
		}
		return nil, ms.removeChecked(ctx, method, string(name))
	}
}

// removeChecked removes a node if the remaining voters have a healthy quorum. It
// runs on the leader.
func (ms *members) removeChecked(ctx context.Context, method, name string) error {
	if err := checkVolumes(ms.replica.State(), name); err != nil {
		return err
	}
	// The leader checks, because the node may not know yet that another one has left. A forced removal comes from another node.
	asksItself := name == cmp.Or(peer.CallerFrom(ctx).From, ms.cfg.Name)
	keepsArtifacts := func() error {
		if !asksItself {
			return nil
		}
		return checkArtifacts(ms.replica.State(), name, time.Now())
	}
	if err := keepsArtifacts(); err != nil { // a refusal should cost no election
		return err
	}
	if name == ms.cfg.Name && method != methodRemove {
		return ms.stepDownToLeave(ctx)
	}
	found, lives, d := false, false, mustBeHealthy
	for _, m := range ms.view() {
		if m.name == name {
			found, lives = m.server, m.alive()
			if m.dead() {
				d = mustStore
			}
		}
	}
	_, registered := ms.replica.State().Nodes.Get(name)
	_, known := ms.replica.State().Members.Get(name)
	found = found || registered || known // an earlier removal may have lost its leader half-way
	found = found || ms.replica.State().NodeMissing(name)
	switch needed := checkShards(ms.replica.State(), name, false); {
	case lives && method == methodRemove:
		return ms.errStillAlive(ctx, name)
	case method == methodRemove && needed != nil:
		return needed
	case !found:
		return fsm.Errorf(fsm.NotFound, "node", name, "does not exist").WithHint("see `paceline node list`")
	}
	ms.log.Info("removing node", "member", name, "why", "by request")
	if err := ms.removeHere(ctx, fsm.RemoveNode{Node: name}, d, keepsArtifacts); err != nil || !ms.keys.Closed() {
		return err
	}
	return ms.keys.renewKey(ctx, name, false)
}

// errStillAlive refuses the removal of a node that gossip calls alive, as it does for seconds after a crash.
func (ms *members) errStillAlive(ctx context.Context, name string) error {
	_, err := ms.peers.ask(ctx, ms.cfg.Timing.PeerTimeout, name)
	if err != nil {
		return fsm.Errorf(fsm.Conflict, "node", name, "does not respond, but is not known to be down yet").WithHint("retry in a few seconds")
	}
	return fsm.Errorf(fsm.Conflict, "node", name, "is still running").
		WithHint("to shut it down gracefully: `paceline node drain %s --wait`, then `paceline node leave %s`; or remove it with --force", name, name)
}

// removeHere removes a node from Raft's configuration and from the state. It runs
// on the leader. Removals take turns, so the checks see every earlier one.
func (ms *members) removeHere(ctx context.Context, cmd fsm.RemoveNode, d demand, checks ...func() error) error {
	name := cmd.Node
	err := ms.takeVote(ctx, name, d, func() error {
		for _, check := range checks {
			if err := check(); err != nil {
				return err
			}
		}
		if err := ms.demoteIfBlocking(ctx, name); err != nil {
			return err
		}
		// The log decides between the removal and a volume that is just being placed on the node or moved there.
		if err := record(ctx, ms.writes, fsm.BeginRemoval{Node: name}); err != nil {
			return err
		}
		if row, known := ms.dir.get(name); known {
			cmd.Process = row.Inc
			ms.dir.ban(name, row.Inc)
		}
		if _, err := ms.raft.reconfigure(ctx, raft.RemoveServer, name, ""); err != nil {
			return errNotRemoved(name, err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if row, known := ms.dir.get(name); known && row.gossip != StatusDead {
		// Tell the node, so that it does not ask for admission again. If it
		// cannot be told, it is not admitted before its next start.
		if _, err := ms.peers.call(ctx, ms.cfg.Timing.PeerTimeout, name, methodRemoved, nil); err != nil {
			ms.log.Info("cannot notify the removed node", "member", name, "error", err)
		}
	}
	ms.dir.forget(name)
	err = record(ctx, ms.writes, cmd)
	if fsm.KindOf(err) == fsm.NotFound {
		return nil
	}
	return err
}

// demoteIfBlocking demotes a voter that is to be removed if too few voters are healthy with it, as with one of two.
// The removal begins with a write, which only the remaining voters can commit then.
func (ms *members) demoteIfBlocking(ctx context.Context, name string) error {
	if !ms.raft.servers().isVoter(name) || keepsQuorum(ms.view(), "") {
		return nil
	}

	if _, err := ms.raft.reconfigure(ctx, raft.DemoteVoter, name, ""); err != nil {
		return errNotRemoved(name, err)
	}
	return nil
}

func errNotRemoved(name string, cause error) error {
	return fsm.Errorf(fsm.Unavailable, "node", name, "could not be removed: %v", cause).WithHint("retry")
}

// leave asks the leader to remove this node.
func (ms *members) leave(ctx context.Context) error {
	if slices.Equal(ms.raft.servers().voters(), []string{ms.cfg.Name}) {
		hint := "stop it instead"
		if len(ms.raft.servers()) > 1 {
			hint = "without it, the other nodes would have no leader; first add nodes until three of them vote: paceline node invite --help"
		}
		return fsm.Errorf(fsm.Conflict, "node", ms.cfg.Name, "is the only voter and cannot leave").WithHint("%s", hint)
	}
	s := ms.replica.State()
	if err := cmp.Or(checkVolumes(s, ms.cfg.Name), checkShards(s, ms.cfg.Name, true)); err != nil {
		return cmp.Or(ms.foreseeRefusal(), err) // nobody should move data, or keep fewer copies, in vain
	}
	if ms.self.on(leaves); ms.self.role() != roleLeaving {
		return errUnconfirmed()
	}
	if err := ms.request(ctx, methodLeave, ms.cfg.Name); err != nil {
		ms.self.on(stays)
		return err
	}
	ms.markLeft()
	return nil
}

// serveRemoved stops this node after its removal. One that has asked for it stops by itself.
func (ms *members) serveRemoved(context.Context, []byte) ([]byte, error) {
	ms.markLeft()
	if ms.self.role() != roleLeaving {
		ms.fail(fsm.Errorf(fsm.Conflict, "node", ms.cfg.Name, "was removed from the cluster").
			WithHint("to join again, %s, and start it with an invitation from `paceline node invite`, run on a member", moveDataAside))
	}
	return nil, nil
}

// markLeft records that this node has left its cluster. The node has to stop also if its disk cannot record that.
func (ms *members) markLeft() {
	ms.hasLeft.Store(true)
	if err := ms.self.save(func(id *identity) { id.Left = true }); err != nil {
		ms.log.Error("cannot record that the node has left", "error", err, "hint", "before you restart the node, "+moveDataAside)
	}
}
