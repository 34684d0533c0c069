package poolplan

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/scaling"
)

const (
	// suspectRecheck is when to plan again while a node does not respond.
	suspectRecheck = 2 * time.Second
	// maxShardRefusals bounds the runs of the replica planner that end in a refusal, in one plan.
	maxShardRefusals = 8
)

// candidate is a node that its pool might remove.
type candidate struct {
	pool *pool
	node string
	// since is when it became unneeded; now, if it was needed at the last plan.
	since time.Time
	// isForced is set if the pool must lose the node, whether or not its instances fit elsewhere.
	isForced bool
}

// selection is the nodes that can all go together, and what keeps others.
type selection struct {
	chosen []candidate
	stays  map[candidate]string
}

// shrink finds the nodes that are not needed, and drains those that are due.
func (p *planner) shrink() {
	candidates := p.candidates()
	lacks := p.spareLacks()

	// The replica planner is slow and seldom objects, so it first sees the whole selection.
	rollBack := p.sketch.Checkpoint()
	s := p.selectNodes(candidates, func([]candidate) string { return "" })
	if p.shardObstacle(s.chosen) != "" {
		rollBack()
		s = p.selectNodes(candidates, p.shardObstacle)
	}

	for c, why := range s.stays {
		c.pool.wait("%s", staysText(c.node, why))
	}
	suspect := p.suspect()
	for _, c := range s.chosen {
		p.drainIfDue(c, suspect)
	}
	p.confirmDrains(s.chosen, lacks)
	for _, pl := range p.pools {
		pl.explainDrains()
	}
}

// candidates returns the nodes in the order in which they should go. Those that have been unneeded longest are first,
// so that a rise in load takes back the newest ones, and the others keep their time.
func (p *planner) candidates() (list []candidate) {
	for _, pl := range p.pools {
		if pl.Suspended {
			if len(pl.up) > pl.limit() {
				pl.wait("the pool has too many nodes, but is suspended")
			}
			continue
		}

		for _, n := range pl.up {
			list = append(list, candidate{pool: pl, node: n.Name, since: cmp.Or(pl.Status.UnneededSince[n.Name], p.Now)})
		}
	}

	surplus := func(c candidate) int { return min(1, max(0, len(c.pool.up)-c.pool.limit())) }
	slices.SortStableFunc(list, func(a, b candidate) int {
		return cmp.Or(
			surplus(b)-surplus(a),
			a.since.Compare(b.since),
			cmp.Compare(b.pool.Price, a.pool.Price),
			cmp.Compare(p.sketch.FreeShare(b.node), p.sketch.FreeShare(a.node)),
		)
	})
	return list
}

// selectNodes evacuates one candidate after the other in the sketch, and takes back those that are needed.
func (p *planner) selectNodes(candidates []candidate, shardObstacle func([]candidate) string) selection {
	s := selection{stays: map[candidate]string{}}
	removed := map[*pool]int{}
	lacks := p.spareLacks()
	refusals := 0

	for _, c := range candidates {
		pl := c.pool
		left := len(pl.up) - removed[pl]
		c.isForced = left > pl.limit()
		isWanted := left <= pl.Min || p.isAwaited(c)
		if (isWanted && !c.isForced) || refusals == maxShardRefusals {
			continue
		}

		rollBack := p.sketch.Checkpoint()
		fits := p.sketch.Evacuate(c.node) == nil && !p.costsSpare(lacks)
		if !fits && !c.isForced {
			rollBack()
			continue
		}

		why := cmp.Or(p.pin(c.node), p.workObstacle(c))
		if n, _ := p.State.Nodes.Get(c.node); n.Drained() && !pl.Deleting {
			why = "a user has drained it"
		}
		if why == "" && pl.keepsSample && left == 1 && !c.isForced {
			why = "without a node, the pool would again create one for work that does not fit it"
		}
		if why == "" {
			why = shardObstacle(append(slices.Clip(s.chosen), c))
			refusals += min(len(why), 1)
		}
		if why != "" {
			rollBack()
			s.stays[c] = why
			continue
		}

		s.chosen = append(s.chosen, c)
		removed[pl]++
		lacks = p.spareLacks()
	}
	return s
}

// isAwaited reports whether waiting instances would fit a node if it were empty. Its drain would be ended for them at once.
func (p *planner) isAwaited(c candidate) bool {
	n, _ := p.State.Nodes.Get(c.node)
	return slices.ContainsFunc(p.unmet, func(d scaling.Demand) bool {
		count, _ := p.sketch.Fit(c.pool.newNode(n.Zone), d)
		return count > 0
	})
}

// pin says what ties a node to the cluster although it is drained, or "".
func (p *planner) pin(node string) string {
	if why, keep := p.Keep[node]; keep {
		return cmp.Or(why, "the cluster needs it")
	}
	if volumes := p.State.VolumesOn(node); len(volumes) > 0 {
		return "it holds volume " + volumes[0]
	}
	if g := p.work().member[node]; g != nil {
		return fmt.Sprintf("it runs member %s of set %s", g.Name, g.Set)
	}
	for _, vs := range p.State.VolumeSets.All() {
		if vs.Move != nil && vs.Move.To == node {
			return fmt.Sprintf("the volumes of %s are moving to it", vs.Group)
		}
		if slices.ContainsFunc(vs.Copies, func(c fsm.VolumeCopy) bool { return c.Node == node && !c.Deleting }) {
			return "it holds a retired copy of a volume of " + vs.Group
		}
	}
	return ""
}

// workObstacle names the work on a node that must not be moved, or "". A short run only delays the drain: a cron that
// runs every few minutes would otherwise keep every node.
func (p *planner) workObstacle(c candidate) string {
	if i := p.work().protected[c.node]; i != nil {
		if i.Protection.Until.After(p.Now) {
			c.pool.wakeAt(i.Protection.Until)
		}
		return protectionText(i)
	}

	r := p.work().oldestRun[c.node]
	if r != nil && p.Now.Sub(r.PlacedAt) >= c.pool.RemoveAfterOrDefault() {
		return runText(r)
	}
	return ""
}

// drainIfDue records since when a node is unneeded, and drains it once that is long enough.
func (p *planner) drainIfDue(c candidate, suspect string) {
	pl := c.pool
	due := c.since.Add(pl.removalDelay())
	allowed, next := pl.allowance(p.Now, drainStart)
	run := p.work().oldestRun[c.node]

	switch {
	case p.Now.Before(due) && !c.isForced:
		pl.wakeAt(due)
		if !p.Now.Before(c.since.Add(pl.RemoveAfterOrDefault())) {
			pl.wait("unneeded nodes stay for %s, because the pool had to grow again soon after it shrank", format.Duration(pl.removalDelay()))
		}
	case run != nil:
		pl.wait("%s", staysText(c.node, runText(run)))
	case suspect != "":
		pl.wait("no node is drained while node %s does not respond", suspect)
		pl.wakeAt(p.Now.Add(suspectRecheck))
	case len(pl.out.Drain) >= allowed:
		pl.wait("the pool drains at most %s a minute", format.Count(pl.RateOrDefault(), "node"))
		pl.wakeAt(next)
	default:
		pl.out.Drain = append(pl.out.Drain, c.node)
		return
	}
	pl.markUnneeded(c.node, c.since)
}

func (pl *pool) markUnneeded(node string, since time.Time) {
	if pl.out.UnneededSince == nil {
		pl.out.UnneededSince = map[string]time.Time{}
	}
	pl.out.UnneededSince[node] = since
}

// drainStart returns when a machine's drain began; zero if it is not draining.
func drainStart(m *fsm.PoolMachine) time.Time {
	if m.State != fsm.PoolMachineDraining {
		return time.Time{}
	}
	return m.Since
}

// removalDelay is how long a node must be unneeded. It is twice removeAfter if the pool's last turn from shrinking to
// growing took no longer than removeAfter, so that load which swings at that pace does not churn machines.
func (pl *pool) removalDelay() time.Duration {
	delay := pl.RemoveAfterOrDefault()
	decisions := pl.Status.Decisions

	for n := 1; n < len(decisions); n++ {
		earlier, later := decisions[n], decisions[n-1]
		if earlier.To >= earlier.From || later.To <= later.From {
			continue
		}

		if later.At.Sub(earlier.At) <= delay {
			return 2 * delay
		}
		break
	}
	return delay
}

func (pl *pool) explainDrains() {
	if len(pl.out.Drain) == 0 {
		return
	}

	reason := fmt.Sprintf("the work of %s has fitted on other nodes for %s", listed(pl.out.Drain), format.Duration(pl.removalDelay()))
	switch {
	case pl.Deleting:
		reason = "the pool was deleted"
	case len(pl.up) > pl.Max:
		reason = fmt.Sprintf("the pool is above its max of %s", format.Count(pl.Max, "node"))
	}
	pl.out.Reasons = append(pl.out.Reasons, reason)
}

// nodeWork has, by node, the work that a drain would harm.
type nodeWork struct {
	protected map[string]*fsm.Instance
	oldestRun map[string]*fsm.Run
	// member is a member of a set, which a drain would stop without waiting for a replacement.
	member map[string]*fsm.Group
}

func readWork(s *fsm.State, now time.Time) nodeWork {
	w := nodeWork{protected: map[string]*fsm.Instance{}, oldestRun: map[string]*fsm.Run{}, member: map[string]*fsm.Group{}}
	for _, i := range s.Instances.All() {
		if i.State.Active() && i.Protection.InForce(now) && w.protected[i.Node] == nil {
			w.protected[i.Node] = i
		}
	}

	for _, r := range s.Runs.All() {
		oldest := w.oldestRun[r.Node]
		if !r.State.Terminal() && (oldest == nil || r.PlacedAt.Before(oldest.PlacedAt)) {
			w.oldestRun[r.Node] = r
		}
	}

	for name, g := range s.Groups.All() {
		if g.Set == "" {
			continue
		}
		for _, i := range s.InstancesOf(name) {
			if i.State.Active() {
				w.member[i.Node] = g
			}
		}
	}
	return w
}
