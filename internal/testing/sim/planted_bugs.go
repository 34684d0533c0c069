package sim

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// Bug is a bug that is planted around the product, to prove that the checks find
// it. The product's code does not know about it.
type Bug string

// The bugs that can be planted.
const (
	// BugNone is the product as it is.
	BugNone Bug = ""
	// BugLostWrites: disks acknowledge writes that a crash loses.
	BugLostWrites Bug = "writes are lost by a crash"
	// BugStaleRead: a strong read is answered from the node's own state.
	BugStaleRead Bug = "strong reads are local"
	// BugDroppedWrite: some acknowledged writes are not made.
	BugDroppedWrite Bug = "acknowledged writes are dropped"
	// BugForgottenRequest: a retry does not carry its request id.
	BugForgottenRequest Bug = "a retry is another write"
	// BugRefusedApplied: some writes are made although the client is told that
	// they were not.
	BugRefusedApplied Bug = "a refused write is applied"
	// BugDoubleLaunch: the reconciler's launches are proposed twice.
	BugDoubleLaunch Bug = "launches are proposed twice"
	// BugAboveMax: the reconciler raises a group's maximum to launch more.
	BugAboveMax Bug = "launches exceed the maximum"
	// BugEarlyEnd: outdated instances end before their replacements serve.
	BugEarlyEnd Bug = "outdated instances end too early"
	// BugRepeatedRun: a runFirst whose outcome is not known is repeated without a person's answer.
	BugRepeatedRun Bug = "a runFirst is repeated"
	// BugNoCooldown: the autoscaler does not see cooldowns.
	BugNoCooldown Bug = "cooldowns are ignored"
	// BugNoWindow: the autoscaler does not see what was needed before.
	BugNoWindow Bug = "windows are forgotten"
	// BugEarlyStart: the agent starts instances before the log has its claim.
	BugEarlyStart Bug = "instances start before their claim"
	// BugCorruptRow: a row changes in one node's memory.
	BugCorruptRow Bug = "a row changes in memory"
	// BugOtherSnapshot: a node restores a snapshot with other content.
	BugOtherSnapshot Bug = "a snapshot says something else"
	// BugLeftOver: instances keep running after their rows have ended.
	BugLeftOver Bug = "instances are not ended"
	// BugWrongClocks: the clocks of all machines are ahead, not only that of one.
	BugWrongClocks Bug = "the median of the clocks is wrong"
	// BugLostRecords: disks acknowledge writes of keys that a crash loses.
	BugLostRecords Bug = "written keys are lost by a crash"
	// BugSelfVouching: a replica that was read from a disk leads without being compared with another one.
	BugSelfVouching Bug = "a replica vouches for itself"
	// BugSilentForgetting: a multi-writer replica does not say that it has forgotten deletions.
	BugSilentForgetting Bug = "deletions are forgotten silently"
	// BugKeptOrigin: a restarted multi-writer replica claims to have all its own writes.
	BugKeptOrigin Bug = "a replica claims its lost writes"
	// BugCachedKeys: a node answers with what it has read before.
	BugCachedKeys Bug = "keys are read from a cache"
	// BugAgeless: a replica says that what it has is new.
	BugAgeless Bug = "keys are called new"
	// BugRepeatedWrites: a node sends a write again when the answer is lost.
	BugRepeatedWrites Bug = "a written key is written again"
	// BugTornTransaction: the commands of a transaction run one by one.
	BugTornTransaction Bug = "a transaction is not atomic"
	// BugIgnoredWatch: EXEC does not look at the watched keys.
	BugIgnoredWatch Bug = "a watch is ignored"
	// BugForgedTrail: a line of one node's audit trail is changed.
	BugForgedTrail Bug = "an audit trail is forged"
	// BugSilentFollower: only the leader's diagnosis has findings about nodes.
	BugSilentFollower Bug = "followers are silent about nodes"
	// BugStuckProblem: a node goes on reporting every problem of a node that it has reported once.
	BugStuckProblem Bug = "a problem never clears"
	// BugUndoneWatch: the leader returns to a version that a watch has just rolled back.
	BugUndoneWatch Bug = "a watch's rollback is undone"
	// BugRepeatedStart: the leader forgets that it has started a scheduled time.
	BugRepeatedStart Bug = "a scheduled time starts twice"
	// BugSkippedStart: the leader passes over a scheduled time without recording it.
	BugSkippedStart Bug = "a scheduled time is passed over"
	// BugSharedVolume: a driver says of an instance that still runs that it has stopped, and that it uses no volume.
	BugSharedVolume Bug = "two instances share a volume"
	// BugRecreatedVolume: the leader replaces the volume of a node that is down by an empty one.
	BugRecreatedVolume Bug = "a volume is created again"
	// BugRetiredCopy: the leader replaces the volume of a node that is down by a retired copy.
	BugRetiredCopy Bug = "a retired copy is used"
	// BugIncompleteMove: a move loses the last write.
	BugIncompleteMove Bug = "a move loses a write"
	// BugMembersStopTogether: with each member of a set, the leader stops a second one.
	BugMembersStopTogether Bug = "members of a set stop together"
	// BugUpdateSpreads: the leader gives the version that has failed in one member of a set to the next.
	BugUpdateSpreads Bug = "a failed update spreads"
	// BugUnaskedInstances: the instances of a down node are lost although they respond.
	BugUnaskedInstances Bug = "instances that respond are lost"
	// BugEarlyRetirement: a retained instance stops when its replacement is launched.
	BugEarlyRetirement Bug = "a retained instance stops first"
	// BugUnseenRequests: no proxy reports a completed request.
	BugUnseenRequests Bug = "completed requests are not seen"
	// BugImaginedRequests: the proxies report completed requests of an instance that hangs.
	BugImaginedRequests Bug = "a hung instance seems to complete requests"
	// BugNoDetour: key requests insist on the direct link.
	BugNoDetour Bug = "key requests take no detour"
	// BugSilentLinks: no diagnosis has a finding about a link.
	BugSilentLinks Bug = "broken links are not named"
	// BugBlamedLink: a node that is down is reported as a broken link.
	BugBlamedLink Bug = "a link is blamed for a dead node"
	// BugSilentDisks: no diagnosis names a node whose disk has failed.
	BugSilentDisks Bug = "the node of a failed disk is not named"
)

// Bugs lists every bug that can be planted.
func Bugs() []Bug {
	return []Bug{
		BugLostWrites, BugStaleRead, BugDroppedWrite, BugForgottenRequest, BugRefusedApplied, BugDoubleLaunch,
		BugAboveMax, BugNoCooldown, BugNoWindow, BugEarlyStart, BugCorruptRow, BugOtherSnapshot, BugLeftOver,
		BugWrongClocks, BugEarlyEnd, BugLostRecords, BugSelfVouching, BugCachedKeys, BugRepeatedWrites, BugAgeless, BugForgedTrail, BugRepeatedRun,
		BugSilentFollower, BugStuckProblem, BugUndoneWatch, BugRepeatedStart, BugSkippedStart,
		BugSharedVolume, BugRecreatedVolume, BugRetiredCopy, BugIncompleteMove, BugTornTransaction, BugIgnoredWatch,
		BugUnaskedInstances, BugEarlyRetirement, BugUnseenRequests, BugImaginedRequests,
		BugNoDetour, BugSilentLinks, BugBlamedLink, BugSilentDisks,
		BugSilentForgetting, BugKeptOrigin,
		BugMembersStopTogether, BugUpdateSpreads,
	}
}

// apiOf returns a node's API for clients, with the planted bug if there is one,
// and the epoch of its process. The API is nil while no process runs.
func (w *World) apiOf(m *machine) (nodeAPI, int) {
	c, epoch := m.process()
	if c == nil {
		return nil, epoch
	}
	switch w.opt.Bug {
	case BugStaleRead, BugDroppedWrite, BugRefusedApplied, BugForgottenRequest:
		return &buggyAPI{nodeAPI: c, bug: w.opt.Bug}, epoch
	}
	return c, epoch
}

// buggyAPI is a node's API with a planted bug.
type buggyAPI struct {
	nodeAPI
	bug Bug
}

// StrongState implements nodeAPI.
func (p *buggyAPI) StrongState(ctx context.Context) (*fsm.State, error) {
	if p.bug == BugStaleRead {
		return p.State(), nil
	}
	return p.nodeAPI.StrongState(ctx)
}

// Propose proposes a command, but now and then it lies about the outcome, in the way
// of the planted bug.
func (p *buggyAPI) Propose(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	unlucky := rand.IntN(200) == 0
	switch {
	case p.bug == BugDroppedWrite && unlucky:
		return fsm.Result{Index: p.State().Index()}, nil
	case p.bug == BugRefusedApplied && unlucky:
		_, _ = p.nodeAPI.Propose(ctx, c)
		return fsm.Result{}, fsm.Errorf(fsm.NoLeader, "cluster", "", "planted")
	case p.bug == BugForgottenRequest && rand.IntN(4) == 0:
		// The answer is lost, so that the client asks again.
		_, _ = p.nodeAPI.Propose(ctx, c)
		return fsm.Result{}, fsm.Errorf(fsm.UnknownOutcome, "command", "", "planted")
	}
	return p.nodeAPI.Propose(ctx, c)
}

// wrap returns the cluster as a node's control loops and agent see it, with the
// racing user and the planted bug if there are any.
func (m *machine) wrap(c node.Cluster) node.Cluster {
	if m.w.opt.RacingStops {
		c = &racingUser{Cluster: c}
	}
	switch m.w.opt.Bug {
	case BugDoubleLaunch, BugAboveMax, BugEarlyEnd:
		return &buggyLeader{Cluster: c, bug: m.w.opt.Bug}
	case BugUnaskedInstances, BugEarlyRetirement:
		return &hastyLeader{Cluster: c, bug: m.w.opt.Bug}
	case BugMembersStopTogether, BugUpdateSpreads:
		return &carelessLeader{Cluster: c, bug: m.w.opt.Bug}
	case BugUndoneWatch:
		return &undoneWatch{Cluster: c}
	case BugRepeatedStart, BugSkippedStart:
		return &buggyCrons{Cluster: c, bug: m.w.opt.Bug}
	case BugRecreatedVolume, BugRetiredCopy:
		return &impatientLeader{Cluster: c, bug: m.w.opt.Bug}
	case BugNoCooldown:
		return &withoutCooldowns{Cluster: c}
	case BugNoWindow:
		return &withoutWindows{Cluster: c}
	case BugEarlyStart:
		return &earlyClaims{Cluster: c, claimed: map[string]bool{}}
	}
	return c
}

// buggyLeader lets the reconciler launch or stop too many instances.
type buggyLeader struct {
	node.Cluster
	bug Bug
}

// Propose implements [scaling.Cluster].
func (b *buggyLeader) Propose(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	l, ok := c.(fsm.LaunchInstances)
	if !ok {
		return b.Cluster.Propose(ctx, c)
	}
	if b.bug == BugEarlyEnd {
		g, _ := b.State().Groups.Get(l.Group)
		for id, i := range b.State().InstancesOf(l.Group) {
			if i.State == fsm.Running && i.Version != g.Version {
				_, _ = b.Cluster.Propose(ctx, fsm.StopInstances{Instances: []string{id}, Term: l.Term})
				break
			}
		}
		return b.Cluster.Propose(ctx, c)
	}
	again := l
	again.Launches = nil
	for _, n := range l.Launches {
		again.Launches = append(again.Launches, fsm.Launch{ID: ulid.Make().String(), Node: n.Node})
	}
	if g, ok := b.State().Groups.Get(l.Group); ok && b.bug == BugAboveMax {
		lifted := *g
		lifted.MaxSize += 2 * len(l.Launches)
		_, _ = b.Cluster.Propose(ctx, fsm.PutGroup{Group: lifted})
		defer func() {
			lifted.MaxSize = g.MaxSize
			_, _ = b.Cluster.Propose(ctx, fsm.PutGroup{Group: lifted})
		}()
	}
	_, _ = b.Cluster.Propose(ctx, again)
	return b.Cluster.Propose(ctx, c)
}

// withoutCooldowns hides the cooldowns of all policies.
type withoutCooldowns struct{ node.Cluster }

// State returns the cluster's state, in which no policy has a cooldown.
func (b *withoutCooldowns) State() *fsm.State {
	s := b.Cluster.State()
	var list []fsm.Command
	for _, p := range s.Policies.All() {
		q := *p
		if q.Cooldown, q.EvaluationPeriods = 0, 1; q.IsStep() { // a changed policy counts its periods anew
			list = append(list, fsm.PutPolicy{Policy: q})
		}
	}
	return stateAfter(s, list...)
}

// withoutWindows hides the window of the group that has one.
type withoutWindows struct{ node.Cluster }

// State returns the cluster's state, in which that group may shrink at once.
func (b *withoutWindows) State() *fsm.State {
	s := b.Cluster.State()
	g, ok := s.Groups.Get("jobs")
	if !ok {
		return s
	}
	put := fsm.PutGroup{Group: *g}
	put.Group.Scaling.Shrink.Window = new(fsm.Duration)
	return stateAfter(s, put)
}

// stateAfter returns a state changed by commands that are not in the log. Its
// index stays the same.
func stateAfter(s *fsm.State, list ...fsm.Command) *fsm.State {
	e := fsm.Entry{Time: s.Time()}
	for _, c := range list {
		env, err := fsm.Seal(c, "", "")
		if err == nil {
			e.Commands = append(e.Commands, env)
		}
	}
	m := fsm.NewMachine()
	m.Replace(s)
	if _, err := m.Apply([]fsm.LogEntry{{Index: s.Index() + 1, Term: s.Term(), Data: e.Encode()}}); err != nil {
		return s
	}
	return m.State().At(s.Index(), s.Term())
}

// earlyClaims shows an agent its claims before the log has them.
type earlyClaims struct {
	node.Cluster
	mu      sync.Mutex
	claimed map[string]bool
}

// Propose implements [scaling.Cluster].
func (b *earlyClaims) Propose(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	r, ok := c.(fsm.ReportInstances)
	if !ok {
		return b.Cluster.Propose(ctx, c)
	}
	b.mu.Lock()
	for _, i := range r.Reports {
		if i.State == fsm.Starting {
			b.claimed[i.ID] = true
		}
	}
	b.mu.Unlock()
	if len(r.Reports) == 1 && r.Reports[0].State == fsm.Starting {
		time.Sleep(12 * time.Second) // long enough for the agent to act on the claim
	}
	return b.Cluster.Propose(ctx, c)
}

// State implements [scaling.Cluster].
func (b *earlyClaims) State() *fsm.State {
	s := b.Cluster.State()
	b.mu.Lock()
	defer b.mu.Unlock()
	var list []fsm.Command
	for id := range b.claimed {
		i, ok := s.Instances.Get(id)
		if !ok || i.State != fsm.Planned {
			continue
		}
		if n, ok := s.Nodes.Get(i.Node); ok {
			list = append(list, fsm.ReportInstances{
				Node: i.Node, NodeIncarnation: n.Incarnation, Reports: []fsm.InstanceReport{{ID: id, State: fsm.Starting}},
			})
		}
	}
	if len(list) == 0 {
		return s
	}
	return stateAfter(s, list...)
}

// plantInDiagnosis returns the diagnosis of the machine's node, with the planted bug if there is one.
func (m *machine) plantInDiagnosis(r diagnosis.Result) diagnosis.Result {
	switch m.w.opt.Bug {
	case BugSilentFollower:
		if m != m.w.leader() {
			r.Problems = slices.DeleteFunc(r.Problems, func(p client.StatusProblem) bool { return p.Kind == client.ProblemNode })
		}
	case BugSilentLinks:
		r.Problems = slices.DeleteFunc(r.Problems, isAboutALink)
	case BugBlamedLink:
		for k, p := range r.Problems {
			if p.Code == "node_down" {
				r.Problems[k].Code = string(diagnosis.PeerPortBlocked)
			}
		}
	case BugSilentDisks:
		r.Problems = slices.DeleteFunc(r.Problems, func(p client.StatusProblem) bool { return p.Name != "" })
	case BugStuckProblem:
		for _, p := range r.Problems {
			if p.Kind == client.ProblemNode {
				m.problems.Store(p.Code+" "+p.Name, p)
			}
		}
		for _, p := range m.problems.Range {
			r.Problems = append(r.Problems, p.(client.StatusProblem))
		}
	}
	return r
}

// plant plants the bugs that happen once, after the load.
func (w *World) plant(ctx context.Context) {
	m := w.remaining()[0]
	switch w.opt.Bug {
	case BugCorruptRow:
		if c, _ := m.process(); c != nil {
			for _, g := range c.State().Groups.All() {
				g.MaxSize++ // a row of an immutable state
				break
			}
		}
	case BugOtherSnapshot:
		m.crash(false)
		m.disk.snapshots.tamper()
		m.start(ctx)
	}
}
