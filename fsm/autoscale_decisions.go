package fsm

import (
	"iter"
	"time"
)

// How much history a group keeps in the replicated state.
const (
	// DecisionsKept is the number of decisions kept for a group. Nodes keep older ones on their disks.
	DecisionsKept = 8
	// What [RecordDecision] keeps.
	windowSamples, singleDecisionsKept = 60, 200
	// ActivitiesKept is the number of activities kept for a group.
	ActivitiesKept = 100
)

// Sample is the value of a group's metric at one evaluation.
type Sample struct {
	At    time.Time `json:"at"`
	Value float64   `json:"value"`
}

// Window is the last samples of one metric of a group, oldest first. From [LevelAutoscaling] on, [Memory] takes its place.
type Window struct {
	Group   string   `json:"group"`
	Metric  string   `json:"metric"`
	Samples []Sample `json:"samples"`
}

var windowTable = tableSpec[Window]{
	Name: "windows", Noun: "metric window",
	Key: func(w *Window) string { return w.Group + "/" + w.Metric },
}

// Verdict is the outcome of a policy's proposal.
type Verdict string

// The verdicts on a proposal.
const (
	// VerdictNoData had no sample to look at.
	VerdictNoData Verdict = "no_data"
	// VerdictNotBreached was on the right side of the threshold.
	VerdictNotBreached Verdict = "not_breached"
	// VerdictPending was beyond it, but not for enough evaluations yet.
	VerdictPending Verdict = "pending"
	// VerdictCooldown wanted to act, too soon after the last change.
	VerdictCooldown Verdict = "cooldown"
	// VerdictDisabled is switched off.
	VerdictDisabled Verdict = "disabled"
	// VerdictProposed proposed a size, and another proposal won.
	VerdictProposed Verdict = "proposed"
	// VerdictWon proposed the size that was taken.
	VerdictWon Verdict = "won"
	// VerdictSuspended is switched off by a [Suspension].
	VerdictSuspended Verdict = "suspended"
	// VerdictActive is a schedule in force, VerdictInactive one that is not.
	VerdictActive   Verdict = "active"
	VerdictInactive Verdict = "inactive"
)

// Proposal is one policy's result in an evaluation.
type Proposal struct {
	Policy string `json:"policy"`
	// Metric is the metric that the policy evaluates.
	Metric string `json:"metric,omitempty"`
	// Value is the value of the metric; omitted if there was none.
	Value    *float64 `json:"value,omitempty"`
	Operator Operator `json:"operator,omitempty"`
	// Threshold is what the value was compared with.
	Threshold float64 `json:"threshold"`
	// Breaches is the number of consecutive evaluations that breached the threshold, and Periods the number required.
	Breaches int `json:"breaches"`
	Periods  int `json:"periods"`
	// Size is the proposed size; 0 when nothing was proposed.
	Size    int     `json:"size,omitempty"`
	Verdict Verdict `json:"verdict"`
	// Reason is a human-readable explanation.
	Reason string `json:"reason"`
}

// Clamp is a limit that overrode the proposed size.
type Clamp struct {
	// Limit names the limit, such as "minSize" or "maxSize".
	Limit string `json:"limit"`
	// From is the size before the limit was applied, and To the size after.
	From int `json:"from"`
	To   int `json:"to"`
}

// The state stores only Record; Count, Metrics, Proposals, Clamps and the reasons are derived on read.

// Decision records one autoscaler evaluation of a group. If it changed nothing, it also represents the following
// evaluations with the same verdicts.
type Decision struct {
	// ID is the evaluation's sequence number within its group.
	ID    uint64    `json:"id"`
	Group string    `json:"group"`
	At    time.Time `json:"at"`
	// From and To are the desired sizes before and after; they are equal when nothing changed.
	From int `json:"from"`
	To   int `json:"to"`
	// Metrics are the metric values that were evaluated.
	Metrics map[string]float64 `json:"metrics,omitempty"`
	// Proposals are the results of the individual policies.
	Proposals []Proposal `json:"proposals,omitempty"`
	// Clamps are the limits that overrode the proposed size.
	Clamps []Clamp `json:"clamps,omitempty"`
	// Winner is the policy that changed the size.
	Winner string `json:"winner,omitempty"`
	// Reason is a human-readable summary of the decision.
	Reason string `json:"reason"`
	// Count is the number of consecutive evaluations that this decision represents.
	Count int `json:"count,omitempty"`
	// Record holds the inputs needed to replay the decision.
	Record *Record `json:"record,omitempty"`
}

// Record is an evaluation together with its inputs.
type Record struct {
	Basis      Basis      `json:"basis"`
	Evaluation Evaluation `json:"evaluation"`
}

// DecisionsOf yields the decisions that the state keeps of a group, newest first, each with its count.
func (s *State) DecisionsOf(group string) iter.Seq2[string, *Decision] {
	return func(yield func(string, *Decision) bool) {
		var next uint64
		if m, ok := s.Memories.Get(group); ok {
			next = m.Evaluations + 1
		}
		for key, d := range s.Decisions.Backward(group + "/") { // copies: the table is encoded
			d.Count, next = int(max(next, d.ID+1)-d.ID), d.ID
			if !yield(key, d) {
				return
			}
		}
	}
}

var decisionTable = tableSpec[Decision]{
	Name: TableDecisions, Noun: "decision", Encoded: true,
	Key: func(d *Decision) string { return seqKey(d.Group, d.ID) },
}

// Types of activities.
const (
	ActivityCreated  = "created"
	ActivityDeleted  = "deleted"
	ActivityScaled   = "scaled"
	ActivityLaunched = "launched"
	ActivityReplaced = "replaced"
	ActivityDrained  = "drained"
	ActivityFailed   = "failed"
	ActivityLost     = "lost"
	ActivityRetried  = "retried"
	// From [LevelTruth] on:
	ActivityPortClosed = "port_closed"
	ActivityPortOpened = "port_opened"
	// From [LevelTokens] on:
	ActivitySecretChanged = "secret_changed"
	// From [LevelOperations] on:
	ActivityDisplaced    = "displaced"
	ActivityDisplacing   = "displacing"
	ActivityKeptInternal = "kept_internal"
	// ActivityVolume is a change of the group's volumes.
	ActivityVolume = "volume"
	// ActivityCompleted is used from [LevelApplications] on.
	ActivityCompleted = "completed"
	// ActivityServing and ActivityNotServing are moves of a set's name. They are used from [LevelStateful] on.
	ActivityServing    = "serving"
	ActivityNotServing = "not_serving"
	// ActivityAvoided and ActivityNotAvoided are the start and the early end of an avoidance. They are used from [LevelDefaults] on.
	ActivityAvoided    = "avoided"
	ActivityNotAvoided = "not_avoided"
)

// Activity records an action on a group, and its cause.
type Activity struct {
	// ID is the activity's sequence number within its group.
	ID    uint64    `json:"id"`
	Group string    `json:"group"`
	At    time.Time `json:"at"`
	// Type is what happened: "created", "scaled", "launched", "failed" and so on.
	Type string `json:"type"`
	// From and To are the desired sizes before and after.
	From int `json:"from,omitempty"`
	To   int `json:"to,omitempty"`
	// Count is the number of instances affected.
	Count int `json:"count,omitempty"`
	// Instances are the IDs of some of the affected instances.
	Instances []string `json:"instances,omitempty"`
	Policy    string   `json:"policy,omitempty"`
	Actor     string   `json:"actor,omitempty"`
	// Cause is a human-readable explanation.
	Cause string `json:"cause"`
}

var activityTable = tableSpec[Activity]{
	Name: TableActivities, Noun: "activity", Encoded: true,
	Key: func(a *Activity) string { return seqKey(a.Group, a.ID) },
}

// record adds an activity to a group's history and drops the oldest.
func (tx *Tx) record(group string, a Activity) {
	a.Group, a.At, a.Actor = group, tx.Meta.Time, tx.Meta.Actor
	a.Instances = a.Instances[:min(len(a.Instances), maxListed)]
	a.ID = 1
	for _, last := range tx.Activities.Backward(group + "/") {
		a.ID = last.ID + 1
		break
	}
	tx.put(&tx.State.Activities, &a)
	if a.ID > ActivitiesKept {
		tx.del(&tx.State.Activities, seqKey(group, a.ID-ActivitiesKept))
	}
}

// maxListed bounds the instance ids of one activity; Count has the number.
const maxListed = 20

// RecordDecision is the outcome of one evaluation: its samples, its decision,
// and the change of size, in one step. It is refused when the group has moved
// on since the leader looked at it, so that a decision is never carried out
// twice or on a size that it did not see. From [LevelAutoscaling] on, [RecordRound] takes its place.
type RecordDecision struct {
	Decision Decision `json:"decision"`
	Term     uint64   `json:"term"`
}

// Name implements [Command].
func (RecordDecision) Name() string { return "RecordDecision" }

// Apply implements [Command]; its value is the recorded [*Decision].
func (c RecordDecision) Apply(tx *Tx) (any, error) {
	d := c.Decision
	if err := tx.fence("group", d.Group, c.Term); err != nil {
		return nil, err
	}
	if m, ok := tx.Memories.Get(d.Group); ok && m.Last.isOfRound() {
		return nil, Errorf(Conflict, "group", d.Group, "was evaluated again meanwhile")
	}
	tx.del(&tx.State.Memories, d.Group)
	g, err := tx.Groups.Lookup(d.Group)
	if err != nil {
		return nil, err
	}
	if len(d.Metrics) > maxMetricsGroup {
		return nil, Errorf(Exhausted, "group", d.Group, "has %d metrics, at most %d are kept", len(d.Metrics), maxMetricsGroup)
	}
	if d.To != d.From {
		if _, err := tx.setDesired(g, &d.From, d.To, d.Reason, d.Winner); err != nil {
			return nil, err
		}
		tx.trigger(&d)
	}
	d.At, d.ID = tx.Meta.Time, 1
	for _, last := range tx.Decisions.Backward(d.Group + "/") {
		d.ID = last.ID + 1
		break
	}
	for _, metric := range sortedKeys(d.Metrics) {
		tx.sample(d.Group, metric, Sample{At: d.At, Value: d.Metrics[metric]})
	}
	row := tx.put(&tx.State.Decisions, &d)
	if d.ID > singleDecisionsKept {
		tx.del(&tx.State.Decisions, seqKey(d.Group, d.ID-singleDecisionsKept))
	}
	return row, nil
}

// trigger starts the cooldown of the policies that changed the size. Those that
// proposed to grow as well have got what they wanted: without a cooldown each
// would add its own instances for the same load, one evaluation later.
func (tx *Tx) trigger(d *Decision) {
	names := []string{d.Winner}
	if d.To > d.From && tx.Level() >= LevelTruth {
		for _, q := range d.Proposals {
			if q.Verdict == VerdictProposed && q.Size > d.From {
				names = append(names, q.Policy)
			}
		}
	}
	for _, name := range names {
		if p, ok := tx.Policies.Get(d.Group + "/" + name); ok {
			tx.edit(&tx.State.Policies, p, func(p *Policy) { p.LastTriggeredAt = tx.Meta.Time })
		}
	}
}

// sample appends to a window. The slice is copied: the old row is immutable.
func (tx *Tx) sample(group, metric string, s Sample) {
	w := &Window{Group: group, Metric: metric}
	if old, ok := tx.Windows.Get(group + "/" + metric); ok {
		keep := old.Samples[max(0, len(old.Samples)-windowSamples+1):]
		w.Samples = append(make([]Sample, 0, len(keep)+1), keep...)
	}
	w.Samples = append(w.Samples, s)
	tx.put(&tx.State.Windows, w)
}

// fence refuses a control loop's proposal that was made under another term
// than the one that the entry was committed in.
func (tx *Tx) fence(noun, key string, term uint64) error {
	if term != tx.Meta.Term {
		return Errorf(Conflict, noun, key, "was planned by the leader of term %d, in term %d", term, tx.Meta.Term)
	}
	return nil
}
