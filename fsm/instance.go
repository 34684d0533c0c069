package fsm

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// InstanceState is a step of an instance's life.
//
//	            ┌──────────────────────────────┐ scale-in, drain, replace
//	            │              ┌───────────────┤
//	planned ─► starting ─► running ─► draining ─► stopping ─► stopped
//	   │           │           │          │           │
//	   └───────────┴───────────┴──────────┴───────────┴─► failed (it ended by itself)
//	                                                  └─► lost   (its node is gone)
type InstanceState string

// The states of an instance.
const (
	// Planned is placed on a node which has not begun to launch it.
	Planned InstanceState = "planned"
	// Starting is being launched.
	Starting InstanceState = "starting"
	// Running has a live process or container.
	Running InstanceState = "running"
	// Draining gets no new work and finishes what it has.
	Draining InstanceState = "draining"
	// Stopping has been told to end.
	Stopping InstanceState = "stopping"
	// Stopped has ended because it was told to, or has completed.
	Stopped InstanceState = "stopped"
	// Failed has ended by itself, or could not be launched.
	Failed InstanceState = "failed"
	// Lost was on a node that is gone; whether it runs is not known.
	Lost InstanceState = "lost"
)

// instanceSteps is the transition table: what may follow each state.
var instanceSteps = map[InstanceState][]InstanceState{
	Planned:  {Starting, Stopped, Failed, Lost},
	Starting: {Running, Draining, Stopping, Stopped, Failed, Lost},
	Running:  {Draining, Stopping, Failed, Lost},
	Draining: {Stopping, Stopped, Failed, Lost},
	Stopping: {Stopped, Failed, Lost},
	Stopped:  {},
	Failed:   {},
	Lost:     {},
}

// Terminal reports whether the state is an end.
func (s InstanceState) Terminal() bool { return s == Stopped || s == Failed || s == Lost }

// Active reports whether an instance in this state counts towards its
// group's size: it serves or is about to.
func (s InstanceState) Active() bool { return s == Planned || s == Starting || s == Running }

// Health is what an instance's checks say.
type Health string

// The healths of an instance.
const (
	// Unknown has not been checked yet.
	Unknown Health = "unknown"
	// Healthy passes its checks, or has none and runs.
	Healthy Health = "healthy"
	// Unhealthy fails its checks.
	Unhealthy Health = "unhealthy"
)

// HealthFlapping is the health reason of an instance that was unhealthy again
// and again, and has to be healthy for a while to count as such.
const HealthFlapping = "flapping"

// HealthTimeout is the health reason of an unhealthy instance whose last check timed out: it may only be slow. It is
// used from [LevelSafeguards] on.
const HealthTimeout = "timeout"

// Instance is one running copy of a template on one node. Its ID is a ULID
// and is never used again.
type Instance struct {
	// ID is a ULID, so IDs sort by creation time.
	ID       string `json:"id"`
	Group    string `json:"group"`
	Template string `json:"template"`
	Version  int    `json:"version"`
	// Rollout is the ID of the rollout that introduced the instance's version.
	Rollout int `json:"rollout,omitempty"`
	// SecretsAt is the group's secretsAt at the time of the launch.
	SecretsAt uint64 `json:"secretsAt,omitempty"`
	Node      string `json:"node"`
	Zone      string `json:"zone,omitempty"`
	// State is the lifecycle state: planned, starting, running, draining, stopping, and finally stopped, failed (it
	// exited on its own) or lost (its node is gone).
	State InstanceState `json:"state"`
	// Health is the result of the instance's health check.
	Health Health `json:"health"`
	// HealthReason is "flapping" while the instance is considered unhealthy because its health changes too often,
	// regardless of its last check, and "timeout" if it is unhealthy and its last check timed out. It is "waived" while
	// the instance counts as healthy although it fails its check. The API sets it to "node down" while an instance's
	// node is down.
	HealthReason string `json:"healthReason,omitempty"`
	// UnhealthyReason is why the instance was unhealthy when it was told to stop; empty if it was not. It is recorded
	// at feature level 3 and later.
	UnhealthyReason string `json:"unhealthyReason,omitempty"`
	// HealthSince is when Health last changed while the instance was running.
	HealthSince time.Time `json:"healthSince,omitzero"`
	// HealthyAt is when the instance first became healthy. It is recorded at feature level 9 and later.
	HealthyAt time.Time `json:"healthyAt,omitzero"`
	// Traffic is the result of the traffic check of an active instance: passing or failing. It is omitted without such
	// a check. A failing instance gets no new traffic.
	Traffic CheckResult `json:"traffic,omitempty"`
	// TrafficSince is when the traffic check last began to pass; omitted if it has never passed.
	TrafficSince time.Time `json:"trafficSince,omitzero"`
	// TrafficFailedAt is when the traffic check last stopped passing; omitted if it never has. It is recorded at feature
	// level 14 and later.
	TrafficFailedAt time.Time `json:"trafficFailedAt,omitzero"`
	// ClaimWaits is true while a member of a set passes its traffic check again after a brief pass, and leaves the
	// set's name to the member that serves. That lasts a few seconds. It is recorded at feature level 14 and later.
	ClaimWaits bool `json:"claimWaits,omitempty"`
	// CatchUp is the result of the catch-up check of an active instance: passing or failing. It is omitted without such
	// a check.
	CatchUp CheckResult `json:"catchUp,omitempty"`
	// Outage is the latest time in which the leader could not reach the node of an instance with durable keys. Its
	// keys move to other instances, and it gets none for a while afterwards. It is recorded at feature level 14 and later.
	Outage *Outage `json:"outage,omitempty"`
	// AvoidedUntil is when the instance gets new sticky sessions and shards again, after it was found far slower than
	// its peers. It may be in the past. It is recorded at feature level 17 and later.
	AvoidedUntil time.Time `json:"avoidedUntil,omitzero"`
	// Turns is true if the instance's template version has turns.
	Turns bool `json:"turns,omitempty"`
	// Handles has those of the instance's template version, separated by spaces.
	Handles string `json:"handles,omitempty"` // a text keeps the type comparable
	// Protection protects the instance from scale-in and rollouts while it is active.
	Protection *Protection `json:"protection,omitempty"`
	// StableAt is when the instance completes 30s of continuous health. It may be in the future, and is cleared if the
	// instance does not stay healthy until then.
	StableAt time.Time `json:"stableAt,omitzero"`
	// Trial is true if the instance was launched during the group's backoff, to test whether launches succeed.
	Trial bool `json:"trial,omitempty"`
	// ExtraVariables is the number of environment variables that were set for this instance alone. The group's
	// activities have their names.
	ExtraVariables int `json:"extraVariables,omitempty"`
	// Moves is the ID of the instance that this one replaces, to rebalance the nodes or as a repair.
	Moves string `json:"moves,omitempty"`
	// Repair is set if the instance replaces one that passed its health check but failed its requests. It counts the
	// group's repairs in a row, from 1. It is recorded at feature level 13 and later.
	Repair int `json:"repair,omitempty"`
	// BaselineOf is the ID of the rollout that uses this instance as the baseline for its canaries.
	BaselineOf int `json:"baselineOf,omitempty"`
	// ControlOf is the ID of the rollout whose watch runs this instance of the old version for a comparison. It does
	// not count toward the group's size.
	ControlOf int `json:"controlOf,omitempty"`
	// DisplacedBy is the group for whose minimum the instance was stopped.
	DisplacedBy string `json:"displacedBy,omitempty"`
	// Loading is true while the instance's volumes await the dump of a backup. It gets no traffic until then.
	Loading bool `json:"loading,omitempty"`
	// NodeFault is true if the instance failed because of a node problem, such as a full disk.
	NodeFault bool `json:"nodeFault,omitempty"`
	// Incarnation counts the launches of this instance on its node. Routing
	// and sessions refer to an instance and its incarnation.
	Incarnation int `json:"incarnation,omitempty"`
	// Address is the instance's host:port. With turns, it is valid only on the instance's node.
	Address string `json:"address,omitempty"`
	// PublicAddress is the machine's public IP address, if any.
	PublicAddress string `json:"publicAddress,omitempty"`
	// Ports are all published ports of a container, including that of Address. They are recorded at feature level 12.
	Ports *PublishedPorts `json:"ports,omitempty"`
	// Listening has the ports on which a container listens, if its group has allPorts.
	Listening *Listening `json:"listening,omitempty"`
	// PID is the process ID on the node.
	PID int `json:"pid,omitempty"`
	// Reason says why the instance is in its state.
	Reason string `json:"reason,omitempty"`
	// Term is the Raft term in which the instance was placed.
	Term uint64 `json:"term"`
	// LaunchedAt is when the current process was started.
	LaunchedAt time.Time `json:"launchedAt"`
	// Since is when the instance entered its current state.
	Since    time.Time `json:"since"`
	Revision uint64    `json:"revision"`
}

var instanceTable = tableSpec[Instance]{
	Name: TableInstances, Noun: "instance",
	Key: func(i *Instance) string { return i.ID },
}

func (i *Instance) revision() *uint64 { return &i.Revision }

// Release is what the instance was launched from.
func (i *Instance) Release() Release { return Release{i.Template, i.Version, i.Rollout, i.SecretsAt} }

// Serves reports whether the instance runs and is healthy.
func (i *Instance) Serves() bool { return i.State == Running && i.Health == Healthy }

// RanOutOfMemory reports whether the instance was killed for its use of memory. It recognizes the notes of the
// process driver and the Docker driver.
func (i *Instance) RanOutOfMemory() bool {
	if i.State != Failed || i.NodeFault {
		return false
	}

	reason := WithoutOutput(i.Reason)
	return strings.Contains(reason, "(exceeded its memory limit)") || strings.Contains(reason, "(out of memory)")
}

// CanStep reports whether an instance may go from one state to another.
func CanStep(from, to InstanceState) bool { return slices.Contains(instanceSteps[from], to) }

// step moves an instance to a state, or refuses with a Conflict.
func (tx *Tx) step(i *Instance, to InstanceState, reason string, change func(*Instance)) (*Instance, error) {
	if !CanStep(i.State, to) {
		return nil, Errorf(Conflict, "instance", i.ID, "is %s and cannot become %s", i.State, to)
	}
	return tx.edit(&tx.State.Instances, i, func(i *Instance) {
		i.State, i.Reason, i.Since = to, reason, tx.Meta.Time
		if to != Running {
			i.Health, i.HealthReason, i.HealthSince = Unknown, "", time.Time{}
			i.AvoidedUntil = time.Time{}
			i.dropStable(tx)
		}
		if !to.Active() {
			i.Protection = nil
			i.Traffic, i.CatchUp, i.ClaimWaits = "", "", false
		}
		if change != nil {
			change(i)
		}
	}), nil
}

// stableAfter is how long an instance has to be healthy to be stable.
const stableAfter = 30 * time.Second

// setHealth records what the instance's checks say. That its node
// does not know, as after a restart of the agent, is no break in its health.
func (i *Instance) setHealth(tx *Tx, to Health, reason string) {
	switch {
	case to == Unhealthy:
		i.dropStable(tx)
	case to == Healthy && i.State == Running && i.StableAt.IsZero() && tx.Level() >= LevelTruth:
		i.StableAt = tx.Meta.Time.Add(stableAfter)
		if i.HealthyAt.IsZero() && tx.Level() >= LevelAutoscaling {
			i.HealthyAt = tx.Meta.Time
		}
	}
	if to != i.Health && tx.Level() >= LevelTruth {
		i.HealthSince = tx.Meta.Time
	}
	i.Health, i.HealthReason = to, reason
}

// dropStable ends the healthy time of an instance that is not stable yet.
func (i *Instance) dropStable(tx *Tx) {
	if i.StableAt.After(tx.Meta.Time) {
		i.StableAt = time.Time{}
	}
}

// forget removes an instance with its index row, its token and its extra variables.
func (tx *Tx) forget(group, id string) {
	tx.del(&tx.State.Instances, id)
	tx.del(&tx.State.GroupInstances, group+"/"+id)
	tx.del(&tx.State.instanceTokens, id)
	tx.del(&tx.State.manualLaunches, id)
}

// StopInstances drains instances: of a scale-in, of a node, or named by a
// user. An instance that is not launched yet ends at once.
type StopInstances struct {
	Instances []string `json:"instances"`
	Cause     string   `json:"cause,omitempty"`
	// SpareProtected skips instances that were protected after the plan was made.
	// It is used from [LevelAutoscaling] on.
	SpareProtected bool `json:"spareProtected,omitempty"`
	// DisplacedBy becomes [Instance.DisplacedBy]. It is used from [LevelOperations] on.
	DisplacedBy string `json:"displacedBy,omitempty"`
	// DeleteStandalone also deletes a standalone group that is left without an active instance. It is used from
	// [LevelStateful] on.
	DeleteStandalone bool `json:"deleteStandalone,omitempty"`
	// Term fences a control loop's proposal; 0 for a user's.
	Term uint64 `json:"term,omitempty"`
}

// Name implements [Command].
func (StopInstances) Name() string { return "StopInstances" }

// Apply implements [Command]; its value is the []*Instance drained. Those
// that are on their way out already are left alone.
func (c StopInstances) Apply(tx *Tx) (any, error) {
	if c.Term != 0 {
		if err := tx.fence("instances", "", c.Term); err != nil {
			return nil, err
		}
	}
	var drained []*Instance
	for _, id := range c.Instances {
		i, err := tx.Instances.Lookup(id)
		if err != nil {
			return nil, err
		}
		if !i.State.Active() || c.SpareProtected && i.Protection.InForce(tx.Meta.Time) {
			continue
		}
		if c.Term != 0 { // a user's stop takes no turn
			if err := tx.checkTurn(i); err != nil {
				return nil, err
			}
		}
		to := Draining
		if i.State == Planned {
			to = Stopped
		}
		sick := ""
		if i.Health == Unhealthy && tx.Level() >= LevelFingerprint {
			sick = cmp.Or(i.Reason, "it was unhealthy")
		}
		i, err = tx.step(i, to, c.Cause, func(i *Instance) { i.UnhealthyReason, i.DisplacedBy = sick, c.DisplacedBy })
		if err != nil {
			return nil, err
		}
		drained = append(drained, i)
		if c.DisplacedBy != "" {
			tx.recordDisplacement(i, c.Cause)
			continue
		}
		tx.record(i.Group, Activity{Type: ActivityDrained, Count: 1, Instances: []string{id}, Cause: c.Cause})
	}

	if c.DeleteStandalone {
		if err := tx.deleteStandaloneGroups(c.Instances); err != nil {
			return nil, err
		}
	}
	return drained, nil
}

// InstanceReport is what a node says about one of its instances. Empty fields
// are left as they are.
type InstanceReport struct {
	ID          string        `json:"id"`
	State       InstanceState `json:"state,omitempty"`
	Health      Health        `json:"health,omitempty"`
	Address     string        `json:"address,omitempty"`
	PID         int           `json:"pid,omitempty"`
	Incarnation int           `json:"incarnation,omitempty"`
	Reason      string        `json:"reason,omitempty"`
	// PublicAddress goes with Address. It is used from [LevelDeployments] on.
	PublicAddress string `json:"publicAddress,omitempty"`
	// Ports goes with Address. It is used from [LevelSafeguards] on.
	Ports *PublishedPorts `json:"ports,omitempty"`
	// Listening replaces the instance's list; an empty one removes it. It is used from [LevelApplications] on.
	Listening *Listening `json:"listening,omitempty"`
	// HealthReason goes with Health, also when it is empty.
	HealthReason string `json:"healthReason,omitempty"`
	// Traffic and CatchUp go with [Running]. They are used from [LevelApplications] on.
	Traffic CheckResult `json:"traffic,omitempty"`
	CatchUp CheckResult `json:"catchUp,omitempty"`
	// ConfirmsClaim ends [Instance.ClaimWaits]. It is used from [LevelStateful] on.
	ConfirmsClaim bool `json:"confirmsClaim,omitempty"`
	// NodeFault goes with [Failed]. It is used from [LevelDeployments] on.
	NodeFault bool `json:"nodeFault,omitempty"`
	// Completed goes with [Failed], and says that the instance has exited with status 0 of its own accord. It is used
	// from [LevelApplications] on.
	Completed bool `json:"completed,omitempty"`
	// ExitCode, if it is known, goes with the end of a [Run]. NotBegun says that its command has certainly not begun.
	ExitCode *int `json:"exitCode,omitempty"`
	NotBegun bool `json:"notBegun,omitempty"`
	// TokenSHA256 goes with [Starting]: the hash of the token that the instance
	// gets. It is used from [LevelTruth] on.
	TokenSHA256 []byte `json:"tokenSha256,omitempty"`
}

// ReportInstances records what a node did with its instances. Reports about
// instances of other nodes, and illegal steps, are skipped: they come from a
// node that has not seen the newest state yet.
type ReportInstances struct {
	Node string `json:"node"`
	// NodeIncarnation is that of the reporting process, so that the reports
	// of an earlier one do not count.
	NodeIncarnation uint64           `json:"nodeIncarnation"`
	Reports         []InstanceReport `json:"reports"`
}

// Name implements [Command].
func (ReportInstances) Name() string { return "ReportInstances" }

// Apply implements [Command]; its value is the number of reports that counted.
func (c ReportInstances) Apply(tx *Tx) (any, error) {
	n, err := tx.Nodes.Lookup(c.Node)
	if err != nil {
		return nil, err
	}
	if n.Incarnation != c.NodeIncarnation {
		return nil, Errorf(Conflict, "node", c.Node, "has restarted since this report")
	}
	counted := 0
	for _, r := range c.Reports {
		i, ok := tx.Instances.Get(r.ID)
		if ok && i.Node == c.Node && tx.report(i, r) || !ok && tx.reportRun(c.Node, r) {
			tx.noteHealthyOnVolumes(r.ID)
			counted++
		}
	}
	return counted, nil
}

func (tx *Tx) report(i *Instance, r InstanceReport) bool {
	r = tx.judgeWaiver(i, r)
	fill := func(i *Instance) {
		if r.Address != "" && !tx.IsCopy(i.Group) { // without one, neither proxies nor discovery know it
			i.Address, i.PublicAddress, i.Ports = r.Address, r.PublicAddress, r.Ports
		}
		i.recordListening(r.Listening)
		if r.PID != 0 {
			i.PID = r.PID
		}
		if r.Incarnation != 0 {
			i.Incarnation = r.Incarnation
		}
		i.NodeFault = r.NodeFault && tx.Level() >= LevelDeployments
		if r.Health != "" {
			i.setHealth(tx, r.Health, r.HealthReason)
		}
		i.recordResults(tx, r)
	}
	r.Reason = r.Reason[:min(len(r.Reason), maxReason)]
	r.HealthReason = r.HealthReason[:min(len(r.HealthReason), maxReason)]
	if r.State == "" || r.State == i.State {
		if i.State.Terminal() {
			return false
		}
		tx.edit(&tx.State.Instances, i, func(i *Instance) {
			fill(i)
			if r.Reason != "" {
				i.Reason = r.Reason
			}
		})
		tx.noteWaiver(i, r)
		return true
	}
	if r.State == Failed && r.Completed && tx.CanComplete(i) {
		tx.complete(i, r.Reason, fill)
		return true
	}
	next, err := tx.step(i, r.State, r.Reason, fill)
	if err != nil {
		return false
	}
	tx.noteWaiver(i, r)
	if next.State == Starting && len(r.TokenSHA256) > 0 {
		tx.put(&tx.State.instanceTokens, &instanceToken{Instance: i.ID, SHA256: r.TokenSHA256})
	}
	if next.State == Failed {
		tx.record(i.Group, Activity{Type: ActivityFailed, Count: 1, Instances: []string{i.ID}, Cause: r.Reason})
	}
	return true
}

// ForgetInstances removes ended instances; the reconciler keeps some for
// users to look at and for the crash-loop back-off.
type ForgetInstances struct {
	Instances []string `json:"instances"`
}

// Name implements [Command].
func (ForgetInstances) Name() string { return "ForgetInstances" }

// Apply implements [Command]; its value is how many were removed.
func (c ForgetInstances) Apply(tx *Tx) (any, error) {
	n := 0
	for _, id := range c.Instances {
		i, ok := tx.Instances.Get(id)
		if !ok || !i.State.Terminal() {
			continue
		}
		tx.forget(i.Group, id)
		n++
	}
	return n, nil
}
