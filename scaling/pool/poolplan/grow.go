package poolplan

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/scaling"
)

// need is a reason to have another node.
type need struct {
	// reason explains the node, and lack says without figures what is missing while there is none.
	reason, lack string
	// gain returns how much of the need a node of a pool would meet. If nothing, it may say why, as in "does not have 2 cores free".
	gain func(*pool, *fsm.Node) (gain int, obstacle string)
}

// offer is a node that a pool could add, or stop draining.
type offer struct {
	pool       *pool
	node       *fsm.Node
	isDraining bool
	gain       int
}

// grow adds nodes to the sketch and to the decisions until every need is met, or no pool can meet it.
func (p *planner) grow() {
	p.undrainPinned()

	// Nodes that are there get instances before those that will be, as they do in the cluster.
	unplaced := p.place(p.sketch.Missing())
	for _, pl := range p.pools {
		p.openComing(pl)
	}

	for _, d := range unplaced {
		p.growForInstances(d)
	}
	for _, pl := range p.pools {
		p.growToMinimum(pl)
	}
	p.growForReplicas()
	for _, pl := range p.pools {
		p.growForSpare(pl)
	}
}

// place places demands in the sketch, and returns what is left of them.
func (p *planner) place(demands []scaling.Demand) (unplaced []scaling.Demand) {
	for _, d := range demands {
		d.Count = p.sketch.Place(d)
		needsOneNode := p.State.VolumeNode(d.Group.Name) != ""
		if d.Count > 0 && !needsOneNode && d.Template.Driver != fsm.DriverWebhook {
			unplaced = append(unplaced, d)
		}
	}
	return unplaced
}

// openComing adds a pool's machines that are on their way to the sketch.
func (p *planner) openComing(pl *pool) {
	if pl.Deleting {
		return
	}

	for _, m := range pl.onTheirWay {
		if !p.State.Nodes.Has(m.ID) {
			n := pl.model
			n.Name, n.Zone = m.ID, m.Zone
			p.open(&n)
		}
	}
}

func (p *planner) open(n *fsm.Node) {
	p.sketch.Open(n)
	p.coming = append(p.coming, n.Name)
}

// undrainPinned ends the drains of nodes that have become impossible to remove.
func (p *planner) undrainPinned() {
	for _, pl := range p.pools {
		for _, n := range slices.Clone(pl.draining) {
			pin := p.pin(n.Name)
			protected := p.work().protected[n.Name]
			switch {
			case protected != nil: // the drain would stop it, so this ends even above the pool's limit
				p.accept(offer{pool: pl, node: n, isDraining: true}, staysText(n.Name, protectionText(protected)))
			case pin == "":
			case pl.size() < pl.limit():
				p.accept(offer{pool: pl, node: n, isDraining: true}, staysText(n.Name, pin))
			default:
				pl.wait("%s", staysText(n.Name, pin))
			}
		}
	}
}

// needOf returns the need of instances that find no node. It follows changes of the demand's count.
func (p *planner) needOf(d *scaling.Demand) need {
	return need{
		reason: demandText(*d), lack: lackText(*d),
		gain: func(_ *pool, node *fsm.Node) (int, string) { return p.sketch.Fit(node, *d) },
	}
}

func (p *planner) growForInstances(d scaling.Demand) {
	d.Count = p.sketch.Place(d)
	n := p.needOf(&d)

	for d.Count > 0 && p.addNode(p.pools, n) {
		d.Count = p.sketch.Place(d)
	}
	if d.Count > 0 {
		p.unmet = append(p.unmet, d)
	}
}

func (p *planner) growToMinimum(pl *pool) {
	text := fmt.Sprintf("the pool is below its min of %s", format.Count(pl.Min, "node"))
	n := need{reason: text, lack: text, gain: func(*pool, *fsm.Node) (int, string) { return 1, "" }}

	for more := !pl.Deleting; more && pl.size() < pl.Min; {
		more = p.addNode([]*pool{pl}, n)
	}
}

// addNode takes the best offer of some pools, and reports whether there was one. If not, the pools say why.
func (p *planner) addNode(pools []*pool, n need) bool {
	var offers []offer
	blocked, unfit := map[*pool]string{}, map[*pool]string{}
	for _, pl := range pools {
		if pl.Deleting {
			continue
		}

		o, obstacle, fits := p.offerOf(pl, n)
		switch {
		case obstacle == "" && fits:
			offers = append(offers, o)
		case fits:
			blocked[pl] = obstacle
		default:
			unfit[pl] = obstacle
		}
	}

	if len(offers) > 0 {
		p.accept(slices.MinFunc(offers, compareOffers), n.reason)
		return true
	}

	for _, pl := range pools {
		obstacle, isUnfit := unfit[pl]
		switch {
		case blocked[pl] != "":
			pl.block(n, blocked[pl])
		case pl.Deleting && len(pl.draining) > 0:
			pl.wait("%s, and no other pool adds a node", n.lack)
		case isUnfit && len(blocked) == 0:
			pl.wait("%s, and no pool fits: a node of this pool %s", n.lack, obstacle)
		}
	}
	return false
}

// offerOf returns a pool's best node for a need. Fits is false if none of its nodes would help. The obstacle says why
// not, or why the pool cannot add the node now.
func (p *planner) offerOf(pl *pool, n need) (o offer, obstacle string, fits bool) {
	if pl.size() < pl.Max {
		for _, node := range pl.draining {
			gain, _ := n.gain(pl, node)
			if gain > 0 && p.isAlive(node.Name) {
				return offer{pool: pl, node: node, isDraining: true, gain: gain}, "", true
			}
		}
	}

	for _, zone := range pl.zones() {
		node := pl.newNode(zone)
		gain, _ := n.gain(pl, node)
		if gain == 0 {
			continue
		}

		fits = true
		if obstacle = pl.growthObstacle(); obstacle != "" {
			return offer{}, obstacle, true
		}
		until := pl.Status.Backoffs[zone].Until
		if !p.Now.Before(until) {
			return offer{pool: pl, node: node, gain: gain}, "", true
		}
		pl.wakeAt(until)
	}
	if fits {
		return offer{}, "the pool backs off after machines have failed", true
	}
	return offer{}, p.whyUnfit(pl, n), false
}

// whyUnfit says why no node of a pool would meet a need. It keeps the pool's sample if only that shows it.
func (p *planner) whyUnfit(pl *pool, n need) (obstacle string) {
	untried := *pl
	untried.sample = nil
	untried.model = modelNode(p.State, &untried)

	zones := pl.zones()
	slices.Sort(zones)
	for _, zone := range zones {
		_, why := n.gain(pl, pl.newNode(zone))
		gain, _ := n.gain(&untried, untried.newNode(zone))
		if gain > 0 {
			pl.keepsSample = true
			return why
		}
		if obstacle == "" || obstacle == scaling.NotSelected {
			obstacle = why
		}
	}
	return obstacle
}

// compareOffers puts the better offer first: a node that exists, then the lower price for what it gains, then the smaller node.
func compareOffers(a, b offer) int {
	if a.isDraining != b.isDraining {
		if a.isDraining {
			return -1
		}
		return 1
	}
	return cmp.Or(
		cmp.Compare(a.pool.Price/float64(a.gain), b.pool.Price/float64(b.gain)),
		cmp.Compare(b.gain, a.gain),
		cmp.Compare(a.node.Resources.CPU, b.node.Resources.CPU),
	)
}

// accept adds an offer's node to its pool's decision and to the sketch.
func (p *planner) accept(o offer, reason string) {
	pl := o.pool
	pl.inZone[o.node.Zone]++
	p.open(o.node)

	if o.isDraining {
		pl.draining = slices.DeleteFunc(pl.draining, func(n *fsm.Node) bool { return n == o.node })
		pl.out.Undrain = append(pl.out.Undrain, o.node.Name)
		pl.out.Reasons = append(pl.out.Reasons, reason)
		return
	}

	pl.out.Add = append(pl.out.Add, o.node.Zone)
	if !slices.Contains(pl.addReasons, reason) {
		pl.addReasons = append(pl.addReasons, reason)
	}
}
