package poolplan

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// rateWindow is the time in which a pool requests, and drains, at most its rate of machines.
const rateWindow = time.Minute

// pool is one pool under planning.
type pool struct {
	*fsm.NodePool
	machines []*fsm.PoolMachine
	// up are the nodes that have joined and are not down, and draining those that the pool drains.
	up, draining []*fsm.Node
	onTheirWay   []*fsm.PoolMachine
	// existing counts the machines that are not deleted, and down those whose node is down or gone.
	existing, down int
	// unproven counts the machines that were given up, but may still appear.
	unproven int
	// sample is the newest ready node, which shows what the pool's settings do not say; nil for none.
	sample *fsm.Node
	// keepsSample is set if the sample shows that some work does not fit the pool. Without it the pool would try again.
	keepsSample bool
	// model is a new node of the pool, without a name and a zone.
	model fsm.Node
	// inZone counts the nodes by zone, with those on their way and those that the plan adds.
	inZone map[string]int
	// addReasons explain out.Add. They are dropped if no machine may be requested now.
	addReasons []string

	out Decision
}

func newPool(in Input, row *fsm.NodePool) *pool {
	pl := &pool{NodePool: row, machines: in.State.MachinesOf(row.Name), inZone: map[string]int{}}
	for _, m := range pl.machines {
		pl.sort(in.State, m)
		if m.State == fsm.PoolMachineDeleting && in.Now.Before(m.MayAppearUntil()) {
			pl.unproven++
		}
	}

	pl.model = modelNode(in.State, pl)
	pl.out = Decision{Pool: row.Name, From: len(pl.up) + len(pl.onTheirWay)}
	return pl
}

// sort puts a machine into its list.
func (pl *pool) sort(s *fsm.State, m *fsm.PoolMachine) {
	if m.State != fsm.PoolMachineDeleted {
		pl.existing++
	}

	n, registered := s.Nodes.Get(m.ID)
	switch {
	case m.IsOnItsWay():
		pl.onTheirWay = append(pl.onTheirWay, m)
		pl.inZone[m.Zone]++
	case m.State == fsm.PoolMachineDeleting, m.State == fsm.PoolMachineDeleted:
	case !registered || n.State == fsm.NodeStateDown:
		pl.down++
	case m.State == fsm.PoolMachineDraining:
		pl.draining = append(pl.draining, n)
	case m.State == fsm.PoolMachineJoined:
		pl.up = append(pl.up, n)
		pl.inZone[m.Zone]++
		if n.State == fsm.NodeStateReady && (pl.sample == nil || n.JoinedAt.After(pl.sample.JoinedAt)) {
			pl.sample = n
		}
	}
}

// modelNode returns what a new node of a pool is expected to be. Until one has joined, it is taken to have every driver.
func modelNode(s *fsm.State, pl *pool) fsm.Node {
	model := fsm.Node{Labels: pl.Labels, Resources: pl.Resources, State: fsm.NodeStateReady, PrivateInstances: new(true)}
	if pl.sample != nil {
		model.Drivers, model.ArtifactPlatform = pl.sample.Drivers, pl.sample.ArtifactPlatform
		model.PrivateInstances = cmp.Or(pl.sample.PrivateInstances, model.PrivateInstances)
		return model
	}

	model.Drivers = []string{"process", fsm.DriverDocker}
	for _, n := range s.Nodes.All() {
		model.ArtifactPlatform = cmp.Or(model.ArtifactPlatform, n.ArtifactPlatform)
	}
	return model
}

// newNode returns the next node that the pool would add in a zone. No real node can have its name.
func (pl *pool) newNode(zone string) *fsm.Node {
	n := pl.model
	n.Name, n.Zone = fmt.Sprintf("%s/%d", pl.Name, len(pl.out.Add)), zone
	return &n
}

// zones returns the pool's zones, those with the fewest nodes first.
func (pl *pool) zones() []string {
	if len(pl.Zones) == 0 {
		return []string{""}
	}

	zones := slices.Clone(pl.Zones)
	slices.SortStableFunc(zones, func(a, b string) int { return pl.inZone[a] - pl.inZone[b] })
	return zones
}

// size is the number of nodes once the decision is carried out.
func (pl *pool) size() int {
	return pl.out.From + len(pl.out.Add) + len(pl.out.Undrain) - len(pl.out.Drain)
}

// limit is the most nodes that the pool may keep.
func (pl *pool) limit() int {
	if pl.Deleting {
		return 0
	}
	return pl.Max
}

// growthObstacle says why the pool may request no machine in any zone, or "".
func (pl *pool) growthObstacle() string {
	switch {
	case pl.Suspended:
		return "the pool is suspended"
	case pl.Status.Mismatch != "":
		return "a node did not match the pool's settings"
	case !pl.isHeldByMax():
		return ""
	case pl.size() >= pl.Max:
		return fmt.Sprintf("the pool is at its max of %s", format.Count(pl.Max, "node"))
	case pl.down > 0:
		return fmt.Sprintf("the pool is at its max of %s, counting those that are down; to give one up: paceline pool discard %s MACHINE", format.Count(pl.Max, "machine"), pl.Name)
	case pl.unproven > 0:
		return fmt.Sprintf("a machine whose creation failed may still appear, so it counts against the max of %d for %s after its request", pl.Max, format.Duration(fsm.MachineCreateWindow))
	}
	return fmt.Sprintf("machines that are being removed count against the max of %d", pl.Max)
}

// isHeldByMax reports whether its max is the first thing that keeps the pool from growing.
func (pl *pool) isHeldByMax() bool {
	isFull := pl.size() >= pl.Max || pl.existing+len(pl.out.Add) >= pl.Max
	return isFull && !pl.Suspended && pl.Status.Mismatch == ""
}

// block records that the pool would meet a need, but for an obstacle.
func (pl *pool) block(n need, obstacle string) {
	text := n.lack + ", but " + obstacle
	pl.wait("%s", text)

	freesItself := pl.size() < pl.Max && pl.down == 0 // only machines that are being removed are in the way
	if pl.out.AtMax == "" && pl.isHeldByMax() && !freesItself {
		pl.out.AtMax = text
	}
}

// limitRequests drops the requests that the pool may not make yet.
func (pl *pool) limitRequests(now time.Time, severalDown bool, invitations int) {
	if severalDown && len(pl.out.Add)+len(pl.onTheirWay) > 1 && len(pl.out.Add) > 0 {
		pl.out.Add = pl.out.Add[:max(0, 1-len(pl.onTheirWay))]
		pl.wait("several nodes are down, so the pool adds one node at a time")
	}

	allowed, next := pl.allowance(now, func(m *fsm.PoolMachine) time.Time { return m.RequestedAt })
	if len(pl.out.Add) > allowed {
		pl.out.Add = pl.out.Add[:allowed]
		pl.wait("the pool requests at most %s a minute", format.Count(pl.RateOrDefault(), "machine"))
		pl.wakeAt(next)
	}

	if len(pl.out.Add) > invitations {
		pl.out.Add = pl.out.Add[:invitations]
		pl.wait("the cluster waits for at most %d machines at a time", fsm.MaxMachinesOnTheirWay)
	}
}

// allowance returns how many more events the pool's rate allows now, and when it allows another.
func (pl *pool) allowance(now time.Time, event func(*fsm.PoolMachine) time.Time) (allowed int, next time.Time) {
	allowed, next = pl.RateOrDefault(), now.Add(rateWindow)
	for _, m := range pl.machines {
		expires := event(m).Add(rateWindow)
		if !expires.After(now) {
			continue
		}

		allowed--
		if expires.Before(next) {
			next = expires
		}
	}
	return max(allowed, 0), next
}

func (pl *pool) wait(format string, args ...any) {
	pl.out.Waiting = append(pl.out.Waiting, fmt.Sprintf(format, args...))
}

func (pl *pool) wakeAt(at time.Time) {
	if pl.out.Wake.IsZero() || at.Before(pl.out.Wake) {
		pl.out.Wake = at
	}
}

// decision completes the pool's decision.
func (pl *pool) decision() Decision {
	d := pl.out
	d.To = pl.size()

	if len(d.Add) == 0 {
		d.Add = nil
	} else {
		reasons := slices.Clone(pl.addReasons)
		reasons[0] += joinTimeText(pl.Status.JoinTime.Std())
		d.Reasons = append(reasons, d.Reasons...)
	}

	slices.Sort(d.Waiting)
	d.Reasons, d.Waiting = bounded(d.Reasons), bounded(d.Waiting)
	return d
}
