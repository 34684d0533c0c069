package diagnosis

import (
	"slices"
	"time"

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

// Sample is the traffic of one proxy within one [Step].
type Sample struct {
	// End is the end of the step, in seconds of Unix time.
	End int64 `json:"end"`
	// Groups has the groups that had requests.
	Groups map[string]Flow `json:"g,omitempty"`
	// Instances has the instances that failed attempts, by ID. A retry may have hidden these from clients.
	Instances map[string]Flow `json:"i,omitempty"`
}

// Flow counts the requests to a group or an instance.
type Flow struct {
	Requests uint64 `json:"r,omitempty"`
	// Errors counts 5xx responses, server errors of gRPC, and requests without a response.
	Errors uint64 `json:"e,omitempty"`
	// Causes splits the errors by the proxy's names for their causes.
	Causes map[string]uint64 `json:"c,omitempty"`
	// Unserved counts the requests that are no errors, but that no instance has served: the proxy itself has responded, as with 401.
	Unserved uint64 `json:"u,omitempty"`
	// Waiting is the number of requests in a queue at the end of the step.
	Waiting uint64 `json:"w,omitempty"`
	// Pending is the number of requests that instances hold without responding. It is set only in a
	// step in which no request has ended.
	Pending uint64 `json:"p,omitempty"`
	// FailingSince and WaitingSince are the End of the sample in which that began, which may have left the [Window].
	FailingSince int64 `json:"fs,omitempty"`
	WaitingSince int64 `json:"ws,omitempty"`
}

// AppendSample returns a proxy's samples of the last [Window], ending with a new one, in which it sets
// since when requests have failed or waited. It does not change the earlier samples.
func AppendSample(samples []Sample, next Sample) []Sample {
	samples = slices.DeleteFunc(slices.Clone(samples), func(s Sample) bool {
		return s.End >= next.End || secondsBetween(s.End, next.End) > Window
	})

	for name, f := range next.Groups {
		var failing, waiting int64
		for _, s := range samples {
			if secondsBetween(s.End, next.End) <= recentWindow {
				failing = max(failing, s.Groups[name].FailingSince)
				waiting = max(waiting, s.Groups[name].WaitingSince)
			}
		}

		if f.fails(groupShare) {
			f.FailingSince = firstSet(failing, next.End)
		}
		if f.hasQueue() {
			f.WaitingSince = firstSet(waiting, next.End)
		}
		next.Groups[name] = f
	}
	return append(samples, next)
}

func secondsBetween(from, to int64) time.Duration { return time.Duration(to-from) * time.Second }

// firstSet returns the earlier of two Unix times, ignoring zero.
func firstSet(a, b int64) int64 {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

// collectReports adds the reported conditions to the nodes, and lists the proxies without a recent report.
func (d *diagnosis) collectReports() {
	if d.Reports == nil {
		return
	}

	d.troubledGroups, d.troubledInstances = map[string]bool{}, map[string]bool{}
	for name, row := range d.State.Nodes.All() {
		r, has := d.Reports[name]
		d.noteTrouble(r.Samples)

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

func (d *diagnosis) noteTrouble(samples []Sample) {
	for _, s := range samples {
		for name, f := range s.Groups {
			if f.Errors+f.Waiting+f.Pending > 0 {
				d.troubledGroups[name] = true
			}
		}
		for id := range s.Instances {
			d.troubledInstances[id] = true
		}
	}
}
