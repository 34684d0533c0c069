package fsm

import "time"

// WatchState is a step of the watch that follows a successful rollout.
//
//	watching ⇄ comparing ──► rolled_back
//	    └──────────┴───────► passed, reported, ended
type WatchState string

// The states of a watch.
const (
	// WatchWatching looks at the traffic of the new version, which serves alone.
	WatchWatching WatchState = "watching"
	// WatchComparing runs one instance of the old version beside the new one, because of a suspicion.
	WatchComparing WatchState = "comparing"
	// WatchPassed has reached its end without proof of harm.
	WatchPassed WatchState = "passed"
	// WatchRolledBack has proven harm, and has begun a rollback.
	WatchRolledBack WatchState = "rolled_back"
	// WatchReported has found signs of harm, and may not or cannot roll back.
	WatchReported WatchState = "reported"
	// WatchEnded was cut short, as by a newer rollout.
	WatchEnded WatchState = "ended"
)

// Active reports whether the watch goes on.
func (s WatchState) Active() bool { return s == WatchWatching || s == WatchComparing }

// RolloutWatch is the judgement of a version's traffic after its rollout has succeeded.
type RolloutWatch struct {
	// State is watching, comparing, passed, rolled_back, reported or ended.
	State WatchState `json:"state"`
	// Since is when the watch entered its state.
	Since time.Time `json:"since"`
	// Until is when the watch ends, unless a comparison is under way.
	Until time.Time `json:"until"`
	// Outcome says why the watch is in its state.
	Outcome string `json:"outcome,omitempty"`
	// New is the measurement of the new version that led to the state.
	New Measurement `json:"new,omitzero"`
	// Old is the measurement of the old version that it was compared with.
	Old Measurement `json:"old,omitzero"`
}

// Comparison names the two releases of a group whose traffic the proxies measure outside of canary steps. The zero
// value measures nothing.
type Comparison struct {
	// New is the release that is judged, and Old the one to roll back to.
	New, Old Release
	// Since identifies the measurement: proxies count anew whenever it changes. It stays the same from a rollout
	// through its watch.
	Since time.Time
}

// IsZero reports whether nothing is measured.
func (c Comparison) IsZero() bool { return c.New.IsZero() }

// Comparison returns what the proxies measure of a group. A rollback is never judged.
func (s *State) Comparison(group string) Comparison {
	r := s.LastRollout(group)
	if r == nil || r.Rollback || r.From.IsZero() || s.Level() < LevelOperations {
		return Comparison{}
	}

	isTrying := r.State == RolloutRunning || r.State == RolloutStalled || r.State == RolloutPaused
	if !isTrying && !r.Watch.State.Active() {
		return Comparison{}
	}
	return Comparison{New: r.To, Old: r.From, Since: r.JudgedFrom.UTC()}
}
