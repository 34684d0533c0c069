package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Release identifies what an instance is launched from: a template version and the rollout that introduced it. A
// restart creates a new release of the same version.
type Release struct {
	Template string `json:"template"`
	Version  int    `json:"version"`
	// Rollout is the ID of the rollout that introduced the release; 0 if the release predates support for rollouts.
	Rollout int `json:"rollout,omitempty"`
	// SecretsAt distinguishes releases that predate support for rollouts.
	SecretsAt uint64 `json:"secretsAt,omitempty"`
}

// IsZero reports whether there is no release.
func (r Release) IsZero() bool { return r == Release{} }

// SameVersion reports whether two releases are of one template version.
func (r Release) SameVersion(o Release) bool {
	return r.Template == o.Template && r.Version == o.Version
}

// String names the version, as in "web v7".
func (r Release) String() string { return fmt.Sprintf("%s v%d", r.Template, r.Version) }

// RolloutState is a step of a rollout's life.
//
//	running ⇄ stalled ──► succeeded
//	   ⇅         │
//	paused, failed ◄┘      all four ──► rolling_back ──► rolled_back
//
//	all that have not ended ──a newer rollout──► superseded
type RolloutState string

// The states of a rollout.
const (
	// RolloutRunning replaces instances.
	RolloutRunning RolloutState = "running"
	// RolloutStalled makes no progress, and keeps trying.
	RolloutStalled RolloutState = "stalled"
	// RolloutPaused stays at its step until it is resumed.
	RolloutPaused RolloutState = "paused"
	// RolloutFailed has a bad version, and may not or cannot go back by itself.
	RolloutFailed RolloutState = "failed"
	// RolloutRollingBack replaces the instances that it has launched.
	RolloutRollingBack RolloutState = "rolling_back"
	// RolloutSucceeded has replaced all instances.
	RolloutSucceeded RolloutState = "succeeded"
	// RolloutRolledBack has left no instance behind, and the group is whole again.
	RolloutRolledBack RolloutState = "rolled_back"
	// RolloutSuperseded was ended by a newer rollout.
	RolloutSuperseded RolloutState = "superseded"
)

// rolloutSteps is the transition table: what may follow each state that is not an end. A
// failed rollout without a way back keeps trying, and may still succeed.
var rolloutSteps = map[RolloutState][]RolloutState{
	RolloutRunning:     {RolloutStalled, RolloutPaused, RolloutFailed, RolloutSucceeded, RolloutRollingBack, RolloutSuperseded},
	RolloutStalled:     {RolloutRunning, RolloutPaused, RolloutFailed, RolloutSucceeded, RolloutRollingBack, RolloutSuperseded},
	RolloutPaused:      {RolloutRunning, RolloutFailed, RolloutRollingBack, RolloutSuperseded},
	RolloutFailed:      {RolloutRunning, RolloutSucceeded, RolloutRollingBack, RolloutSuperseded},
	RolloutRollingBack: {RolloutRolledBack, RolloutSuperseded},
}

// Terminal reports whether the state is an end.
func (s RolloutState) Terminal() bool { return len(rolloutSteps[s]) == 0 }

// Rollout is the transition of a group from one release to another. Only a group's most recent rollout can be in
// progress.
type Rollout struct {
	// ID is the rollout's sequence number within its group.
	ID    int    `json:"id"`
	Group string `json:"group"`
	// Actor identifies who started the rollout.
	Actor string `json:"actor,omitempty"`
	// Reason is why the rollout was started.
	Reason string `json:"reason"`
	// Changes are the fields that differ between the two versions, at most 16, and the secrets with a new value.
	Changes []string `json:"changes,omitempty"`
	// From is the release to roll back to; omitted if there is none, as before the first success.
	From Release `json:"from,omitzero"`
	// To is the release that is rolled out.
	To Release `json:"to"`
	// Previous is the rollback target after this rollout has succeeded: the last good release of another version.
	Previous Release `json:"previous,omitzero"`
	// Rollback is true if a user or a watch requested a rollback to an earlier release. It skips the bake time and is
	// never abandoned.
	Rollback bool `json:"rollback,omitempty"`
	// Reverts is the ID of the rollout whose watch began this rollback.
	Reverts int `json:"reverts,omitempty"`
	// Supersedes is the ID of the rollout that this one superseded.
	Supersedes int `json:"supersedes,omitempty"`
	// BaseSize is the number of instances that the group had when the rollout, or its rollback, began; at least 1.
	// If the desired size does not fit, maxUnavailable counts from it. It is omitted for a group's first rollout.
	BaseSize int `json:"baseSize,omitempty"`
	// ServedBySeveral is true if several instances got traffic when the rollout began, so that none of them was a lone
	// primary. It is set at feature level 17 and later, for a version that has a traffic check.
	ServedBySeveral bool `json:"servedBySeveral,omitempty"`
	// Run is the ID of the version's runFirst run, which must complete before the first launch.
	Run int `json:"run,omitempty"`
	// Shares are the percentages of traffic that the new release must serve, stage by stage, before old instances
	// stop: the canary steps, and 100 for a blue/green switch.
	Shares []int `json:"shares,omitempty"`
	// ShareSince is when the current share was set or its measurement was restarted.
	ShareSince time.Time `json:"shareSince,omitzero"`
	RolloutProgress
	// Watch is the judgement of the version's traffic after the rollout has succeeded; omitted if there is none.
	// After a blue/green switch it begins with the first suspicion.
	Watch RolloutWatch `json:"watch,omitzero"`
	// VolumeUse is what the new version has done on the group's volumes; omitted before its first launch on them.
	VolumeUse VolumeUse `json:"volumeUse,omitzero"`
	// StartedAt is when it began.
	StartedAt time.Time `json:"startedAt"`
	// ProgressAt is when the rollout started, was resumed or last replaced an instance.
	ProgressAt time.Time `json:"progressAt"`
	// JudgedFrom is the time from which launches count toward the success or failure of the version.
	JudgedFrom time.Time `json:"judgedFrom"`
	// EndedAt is when it ended.
	EndedAt  time.Time `json:"endedAt,omitzero"`
	Revision uint64    `json:"revision"`
}

// RolloutProgress is how far a rollout has come.
type RolloutProgress struct {
	// State is running, stalled, paused, failed, rolling_back, succeeded, rolled_back or superseded.
	State RolloutState `json:"state"`
	// Step is the number of instances of the new release that are currently desired.
	Step int `json:"step"`
	// Replaced is the highest number of new instances that have been healthy for long enough to replace old ones.
	Replaced int `json:"replaced"`
	// Outcome says why the rollout is in its state.
	Outcome string `json:"outcome,omitempty"`
	// Stuck is why a rollback is making no progress. The rollback keeps retrying.
	Stuck string `json:"stuck,omitempty"`

	// Waiting and the fields below it are used from LevelCanaries on.

	// Waiting is what a running rollout is waiting for. It is set at feature level 10 and later.
	Waiting string `json:"waiting,omitempty"`
	// AsksAbout is the ID of the run that a user must retry or accept before the rollout continues.
	AsksAbout int `json:"asksAbout,omitempty"`
	// Passed is the number of completed stages.
	Passed int `json:"passed,omitempty"`
	// Share is the percentage of requests and new sessions that the current stage sends to the new release.
	Share int `json:"share,omitempty"`
	// Canary is the last measurement of the new release.
	Canary Measurement `json:"canary,omitzero"`
	// Baseline is the latest measurement of the baseline: instances of the old release that are as new as the
	// canaries.
	Baseline Measurement `json:"baseline,omitzero"`
	// HandBack is set once the new version of a group that routes by shard has had to return shards to the old one. It
	// is set at feature level 14 and later.
	HandBack HandBack `json:"handBack,omitzero"`
}

const (
	// keptRollouts is how many rollouts a group keeps, and beyond them how many versions
	// that were rolled out well.
	keptRollouts = 10
	maxChanges   = 16
)

var rolloutTable = tableSpec[Rollout]{
	Name: TableRollouts, Noun: "rollout",
	Key: func(r *Rollout) string { return RolloutKey(r.Group, r.ID) },
}

func (r *Rollout) revision() *uint64 { return &r.Revision }

// RolloutKey is the key of a rollout in [State.Rollouts].
func RolloutKey(group string, id int) string { return seqKey(group, uint64(id)) }

// IsFirst reports whether the rollout is the creation of its group.
func (r *Rollout) IsFirst() bool { return r.ID == 1 && r.From.IsZero() }

// NeedsPerson reports whether the rollout is unlikely to end by itself.
func (r *Rollout) NeedsPerson() bool {
	return r.State == RolloutStalled || r.State == RolloutFailed || r.Stuck != "" || r.AsksAbout != 0
}

// Title says what the rollout does, as in "web v7 → v8".
func (r *Rollout) Title() string {
	switch {
	case r.From.IsZero(), r.From.SameVersion(r.To):
		return r.To.String()
	case r.From.Template == r.To.Template:
		return fmt.Sprintf("%s → v%d", r.From, r.To.Version)
	}
	return fmt.Sprintf("%s → %s", r.From, r.To)
}

// FromName names the version to go back to, as in "v7"; with its template if that is another one.
func (r *Rollout) FromName() string { return strings.TrimPrefix(r.From.String(), r.To.Template+" ") }

// ways lists the releases that a group can go back to because of this rollout.
func (r *Rollout) ways() []Release {
	switch {
	case r.State == RolloutSucceeded:
		return []Release{r.To, r.Previous}
	case !r.State.Terminal():
		return []Release{r.From}
	}
	return nil
}

// LastRollout returns the newest rollout of a group, or nil.
func (s *State) LastRollout(group string) *Rollout {
	for _, r := range s.Rollouts.Backward(group + "/") {
		return r
	}
	return nil
}

// ActiveRollout returns the rollout of a group that has not ended, or nil.
func (s *State) ActiveRollout(group string) *Rollout {
	if r := s.LastRollout(group); r != nil && !r.State.Terminal() {
		return r
	}
	return nil
}

// LastGood returns the release that a new rollout of a group would go back to; zero for none.
func (s *State) LastGood(g *Group) Release {
	r := s.ActiveRollout(g.Name)
	switch {
	case r == nil && g.Rollout == 0: // an update from before there were rollouts may be under way
		for _, i := range s.InstancesOf(g.Name) {
			if i.Serves() {
				return i.Release()
			}
		}
		return g.Release()
	case r == nil, r.HasSwitched(), r.Reverts != 0, r.Rollback && (r.State != RolloutStalled || r.Replaced > 0):
		return g.Release()
	case !r.From.IsZero():
		return r.From
	}
	for _, i := range s.InstancesOf(g.Name) { // a version that serves is better than none
		if i.Release() == r.To && i.Serves() && r.State != RolloutFailed {
			return r.To
		}
	}
	return Release{}
}

// beginRollout stores a rollout of a group, in the place of one that is under way. The caller
// gives the group the release r.To.
func (tx *Tx) beginRollout(g *Group, r Rollout) *Rollout {
	r.Group, r.ID, r.Actor, r.State = g.Name, 1, tx.Meta.Actor, cmp.Or(r.State, RolloutRunning)
	r.StartedAt, r.ProgressAt, r.JudgedFrom = tx.Meta.Time, tx.Meta.Time, tx.Meta.Time
	if tx.Groups.Has(g.Name) {
		r.BaseSize = tx.baseSize(g.Name, tx.ActiveRollout(g.Name))
		r.ServedBySeveral = tx.isServedBySeveral(g.Name, r.To)
	}
	if last := tx.LastRollout(r.Group); last != nil {
		r.ID = last.ID + 1
		if !last.State.Terminal() {
			r.Supersedes = last.ID
			if last.From == r.From && last.State != RolloutRollingBack { // the files stay as its version has left them
				r.VolumeUse = last.VolumeUse
			}
			tx.drainIdleSide(last, "its rollout was superseded")
			tx.moveRollout(last, RolloutSuperseded, fmt.Sprintf("rollout %d to %s took its place", r.ID, r.To))
		}
		tx.endWatch(g.Name, fmt.Sprintf("rollout %d to %s has begun", r.ID, r.To), r.To)
	}
	if !r.Rollback {
		r.To.Rollout, r.Previous = r.ID, r.From
		if r.From.SameVersion(r.To) {
			r.Previous = tx.previous(r.Group, r.From)
		} else if !r.From.IsZero() {
			r.Shares = g.Update.shares()
		}
	}
	r.Changes = tx.changesBetween(r.From, r.To)
	for _, h := range tx.heldSecrets.Prefix(RolloutKey(r.Group, r.From.Rollout) + "/") {
		r.Changes = append(r.Changes, "secret "+h.Secret.Name+" (new value)")
	}
	row := tx.put(&tx.State.Rollouts, &r)
	tx.dropOldRollouts(row)
	return row
}

// previous returns the good release of another version that came before one; zero for none.
func (s *State) previous(group string, of Release) Release {
	if r, ok := s.Rollouts.Get(RolloutKey(group, of.Rollout)); ok {
		return r.Previous
	}
	return Release{}
}

func (s *State) changesBetween(from, to Release) (changes []string) {
	a, errFrom := s.TemplateAt(from.Template, from.Version)
	b, errTo := s.TemplateAt(to.Template, to.Version)
	if errFrom != nil || errTo != nil {
		return nil
	}
	list := CompareTemplates(a, b)
	for _, d := range list[:min(len(list), maxChanges)] {
		changes = append(changes, fmt.Sprintf("%.*s", maxReason, d))
	}
	return changes
}

// rejectionOfCurrent returns the rollout that shows that a group has rolled back the current version of its
// template; nil for none, and below [LevelSafeguards].
func (s *State) rejectionOfCurrent(newest *Rollout) *Rollout {
	if s.Level() < LevelSafeguards || newest.ID <= keptRollouts {
		return nil
	}
	t, exists := s.Templates.Get(newest.To.Template)
	if !exists {
		return nil
	}
	return s.takenBackBy(t, newest)
}

// dropOldRollouts keeps a group's newest rollouts, those of its last good versions, and those that keep a
// rejected version from returning.
func (tx *Tx) dropOldRollouts(newest *Rollout) {
	var good []Release
	var old []string
	rejection := tx.rejectionOfCurrent(newest)
	for key, r := range tx.Rollouts.Backward(newest.Group + "/") {
		switch {
		case rejection != nil && (r.ID == rejection.ID || r.Supersedes == rejection.ID):
		case r.State == RolloutSucceeded && !r.Rollback && len(good) < keptRollouts && !slices.ContainsFunc(good, r.To.SameVersion):
			good = append(good, r.To)
		case r.ID <= newest.ID-keptRollouts && r.ID != newest.From.Rollout && r.ID != newest.To.Rollout:
			old = append(old, key)
		}
	}
	for _, key := range old {
		tx.del(&tx.State.Rollouts, key)
	}
}

// checkStep refuses a state that may not follow the rollout's present one.
func (r *Rollout) checkStep(to RolloutState) error {
	switch {
	case r.State.Terminal(), to != r.State && !slices.Contains(rolloutSteps[r.State], to):
		return Errorf(Conflict, "group", r.Group, "has rollout %d, which is %s and cannot become %s", r.ID, r.State, to)
	case to == RolloutRollingBack && r.From.IsZero():
		return errNoWayBack(r.Group)
	}
	return nil
}

func errNoWayBack(group string) error {
	return Errorf(Conflict, "group", group, "has no earlier version that has worked").
		WithHint("deploy one that works; `paceline rollout list %s` shows what was tried", group)
}

// moveRollout stores a rollout in a state that checkStep allows.
func (tx *Tx) moveRollout(r *Rollout, to RolloutState, outcome string) *Rollout {
	tx.dateRolloutEnd(r, to)

	watch := r.Watch
	if to == RolloutSucceeded {
		watch = tx.firstWatch(r, outcome)
		tx.delPrefix(&tx.State.heldSecrets, r.Group+"/")
	}
	return tx.edit(&tx.State.Rollouts, r, func(r *Rollout) {
		if to == RolloutRollingBack && r.State != to {
			r.Step, r.ProgressAt, r.JudgedFrom = 0, tx.Meta.Time, tx.Meta.Time
			r.BaseSize = tx.baseSize(r.Group, r)
		}
		if to != r.State && to != RolloutRunning && to != RolloutStalled {
			r.Waiting = ""
		}
		r.State, r.Outcome = to, outcome
		if to == RolloutRollingBack || to == RolloutFailed || r.trafficSplit().IsZero() {
			r.Share = 0
		}
		r.Watch = watch
		if to != RolloutSucceeded && !r.HasSwitched() { // a comparison after the switch ends with the switch
			r.Watch = RolloutWatch{}
		}
		if to != RolloutPaused && to != RolloutFailed {
			r.AsksAbout = 0
		}
		if to.Terminal() {
			r.EndedAt, r.Stuck = tx.Meta.Time, ""
		}
	})
}

// rollOutChange begins the rollout that a group's new description calls for, and gives g
// the release that it leads to. old is nil for a new group.
func (tx *Tx) rollOutChange(g, old *Group, reason string) error {
	if old == nil {
		r := tx.beginRollout(g, Rollout{To: g.Release(), Run: tx.runFirstFor(g), Reason: cmp.Or(reason, "the group was created")})
		if g.setRelease(r.To); g.Desired == 0 && r.Run == 0 {
			tx.moveRollout(r, RolloutSucceeded, NotTried)
		}
		return nil
	}
	if r := tx.ActiveRollout(g.Name); r != nil && r.Reverts == 0 && r.From.SameVersion(g.Release()) {
		g.setRelease(tx.moveRollout(r, RolloutRollingBack, tx.byActor("taken back", reason)).From)
		return nil
	}
	if err := tx.checkLaunchable(g.Release()); err != nil {
		return err
	}

	from := tx.LastGood(old)
	if tx.Level() >= LevelApplications && tx.isJob(from) && !tx.isJob(g.Release()) { // a group with instances cannot roll back to a job
		from = Release{}
	}
	g.setRelease(tx.beginRollout(g, Rollout{From: from, To: g.Release(), Run: tx.runFirstFor(g), Reason: cmp.Or(reason, "a new version")}).To)
	return nil
}

// NotTried is the outcome of a rollout that has succeeded without an instance.
const NotTried = "no instance has tried it, because the group has size 0"

// checkLaunchable refuses a release whose version or secrets are gone.
func (s *State) checkLaunchable(r Release) error {
	t, err := s.TemplateAt(r.Template, r.Version)
	if err != nil {
		return errVersionGone(r)
	}
	for _, name := range t.secretNames() {
		if !s.Secrets.Has(name) {
			return errNoSecret(name, t)
		}
	}
	return nil
}

func errVersionGone(r Release) error {
	return Errorf(NotFound, "template", r.Template, "no longer has version %d", r.Version).WithHint("deploy its program again")
}

// byActor says who has done something, and why if a reason was given.
func (tx *Tx) byActor(done, reason string) string {
	if done += " by " + cmp.Or(tx.Meta.Actor, "hand"); reason != "" {
		done += ": " + reason
	}
	return done
}
