package diagnosis

import (
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/silence"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/witness"
	"github.com/pacelinehq/paceline/sharding/aside"
)

// Report is what a node tells the others for their diagnosis. Nodes of different releases exchange
// it, so its JSON names never change, and any field may be missing.
type Report struct {
	// At is when the report was received.
	At time.Time `json:"-"`
	// Took is how long before At it was asked for.
	Took time.Duration `json:"-"`
	// Samples are those of the node's proxy, oldest first.
	Samples []Sample `json:"samples,omitempty"`
	// Usual has the node's past of the groups and stages in those samples.
	Usual map[string]Usual `json:"usual,omitempty"`
	// SlowSince is [Result.SlowSince] of the node's own last diagnosis, so that all nodes apply the lower threshold for staying slow.
	SlowSince map[string]time.Time `json:"slowSince,omitempty"`
	// Resources is what the node's machine and its instances use.
	Resources []client.ResourceUse `json:"resources,omitempty"`
	// Clients has, by ID, the instances that hold state, with their latest clients.
	Clients map[string]witness.Seen `json:"clients,omitzero"`
	// Owners has, by ID, the owners of durable keys that the node has heard from or tried.
	Owners map[string]silence.Seen `json:"owners,omitzero"`
	// Conditions also arrive when too many disks are full for the log to record them.
	Conditions []fsm.NodeCondition `json:"conditions,omitempty"`
	// Users has the instances, by ID, that run as another user than new ones will.
	Users map[string]UserChange `json:"users,omitempty"`
	// Machine is nil unless the node has measured its machine recently.
	Machine *Machine `json:"machine,omitempty"`
	// Clock is the time of the node's machine. ClockAhead is how far that is at least ahead of the clock of the node that asked.
	Clock      time.Time     `json:"clock,omitzero"`
	ClockAhead time.Duration `json:"-"`
	// Links are the broken ones from this node to others.
	Links []BrokenLink `json:"links,omitempty"`
	// KeysFailingFor is how long key requests at the node have kept going unanswered.
	KeysFailingFor fsm.Duration `json:"keysFailingFor,omitzero"`
	// SlowReplicas has, by node, the replicas for which the node's commits keep waiting, with the usual wait.
	SlowReplicas map[string]time.Duration `json:"slowReplicas,omitempty"`
	// Shedding is nil while the node's traffic is within its budget.
	Shedding *Shedding `json:"shedding,omitempty"`
	// CrowdedPorts are the API and Redis ports that have lately reached their limit of connections.
	CrowdedPorts []CrowdedPort `json:"crowdedPorts,omitempty"`
	// FullPools are the limits on waiting requests that the API has lately reached.
	FullPools []FullPool `json:"fullPools,omitempty"`
	// RefusingLogins are the groups at which the node has lately refused a first login, because too many waited for bcrypt.
	RefusingLogins []string `json:"refusingLogins,omitempty"`
	// Unlinked has, by group, the internal services to which the group has connected without a link.
	Unlinked map[string][]string `json:"unlinked,omitempty"`
	// ScheduledWork is the work of durable keys that is late or keeps failing at the node.
	ScheduledWork
	// PausedKeys counts, by group, the paused durable keys in the shards that the node leads.
	PausedKeys map[string]int `json:"pausedKeys,omitempty"`
	// LongQueues has, by group, the durable keys whose requests keep waiting at the node.
	LongQueues map[string]durablekeys.LongQueues `json:"longQueues,omitempty"`
	// Erasure describes the deleted values of durable keys that the node's files may still have.
	Erasure durablekeys.ErasureBacklog `json:"erasure,omitzero"`
	// BadValues describes the values that the node's disk has not returned.
	BadValues BadValues `json:"badValues,omitzero"`
	// StoreAdvice says what the node's damaged store is doing, or what it needs of the operator.
	StoreAdvice string `json:"storeAdvice,omitempty"`
	// Instability is what the node has counted of faults that come and go.
	Instability Instability `json:"instability,omitzero"`
	// Losses are the changes that the node has given up, until an admin acknowledges them.
	Losses []Loss `json:"losses,omitempty"`
	// LostKeys has, by keyspace, the losses that the node's copies show, until an admin acknowledges them.
	LostKeys map[string]aside.LostKeys `json:"lostKeys,omitempty"`
	// LacksJoin says that the node would found a cluster if it lost its data, and HasUnit that Paceline's systemd unit has started it.
	LacksJoin bool `json:"lacksJoin,omitempty"`
	HasUnit   bool `json:"hasUnit,omitempty"`
}

// IsRecent reports whether a report still describes its node at a cluster time.
func (r Report) IsRecent(now time.Time) bool { return now.Sub(r.At) <= reportMaxAge }

// UserChange has the user ID of a running instance, and that of the next launch on its node.
type UserChange struct {
	Current int `json:"current"`
	Next    int `json:"next"`
}

func secondsBetween(from, to int64) time.Duration { return time.Duration(to-from) * time.Second }

// firstSet returns the earlier of two Unix times, ignoring zero.
func firstSet(a, b int64) int64 {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

// collectReports fills the table, adds the reported conditions to the nodes, and lists the proxies without a recent report.
func (d *diagnosis) collectReports() {
	if d.Reports == nil {
		return
	}

	d.table = table{rows{}, rows{}, rows{}}
	for name, row := range d.State.Nodes.All() {
		for _, s := range d.samplesOf(name) {
			d.table.add(s)
		}

		r, has := d.Reports[name]
		isRecent := has && r.IsRecent(d.Now)

		if isRecent && name != d.Node {
			d.nodeNamed[name].addConditions(fsm.NormalizeConditions(r.Conditions))
		}
		if len(d.linksFrom(name)) > 0 {
			d.nodesWithBrokenLinks = append(d.nodesWithBrokenLinks, name)
		}
		if !isRecent && row.State != fsm.NodeStateDown && d.getsRequests(row) && !d.isBeingRemoved(name) {
			d.result.Unreported = append(d.result.Unreported, name)
		}
	}
}

// getsRequests reports whether a node has a public listener, or the port of an internal service.
func (d *diagnosis) getsRequests(n *fsm.Node) bool {
	if n.Traffic != "" || n.HTTP != "" || n.HTTPS != "" {
		return true
	}

	for _, g := range d.State.Groups.All() {
		if g.Service.IsInternal() {
			return true
		}
	}
	return false
}
