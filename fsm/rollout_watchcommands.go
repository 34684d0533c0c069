package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// AdvanceWatch moves the watch of a group's newest rollout to another state. [WatchRolledBack] begins the rollback in
// the same step. The command is refused if the rollout has changed since, or is no longer the newest. It is used from
// [LevelOperations] on.
type AdvanceWatch struct {
	Group    string `json:"group"`
	Revision uint64 `json:"revision"`
	Term     uint64 `json:"term"`

	State   WatchState  `json:"state"`
	Outcome string      `json:"outcome,omitempty"`
	New     Measurement `json:"new,omitzero"`
	Old     Measurement `json:"old,omitzero"`
	// Instance becomes [RolloutWatch.Instance].
	Instance string `json:"instance,omitempty"`
	// Until postpones the end of a watch that stays in, or returns to, [WatchWatching]. It is used from [LevelApplications] on.
	Until time.Time `json:"until,omitzero"`
}

// Name implements [Command].
func (AdvanceWatch) Name() string { return "AdvanceWatch" }

// Apply implements [Command]; its value is the watched [*Rollout].
func (c AdvanceWatch) Apply(tx *Tx) (any, error) {
	if err := tx.fence("group", c.Group, c.Term); err != nil {
		return nil, err
	}
	g, err := tx.livingGroup(c.Group)
	if err != nil {
		return nil, err
	}
	r := tx.LastRollout(c.Group)
	if r == nil {
		return nil, Errorf(Conflict, "group", c.Group, "has no rollout to watch")
	}
	if err := cmp.Or(CheckRevision("rollout", c.Group, &c.Revision, r.Revision), c.check(tx.State, g, r)); err != nil {
		return nil, err
	}

	r = tx.edit(&tx.State.Rollouts, r, func(r *Rollout) {
		r.Watch.enter(c.State, c.Outcome, tx.Meta.Time)
		r.Watch.New = c.New
		r.Watch.Old = c.Old
		r.Watch.Instance = c.Instance
		if c.postpones(tx.State, r) {
			r.Watch.Until = c.Until.UTC()
		}
	})

	if c.State == WatchRolledBack {
		tx.beginRollout(g, Rollout{From: r.To, To: r.From, Rollback: true, Reverts: r.ID, Reason: c.Outcome})
		tx.giveRelease(g, r.From)
	}
	if c.State != WatchComparing {
		tx.releaseControl(g.Name, r.From, c.State == WatchRolledBack)
	}
	tx.notifyOfWatch(r)
	return r, nil
}

// postpones reports whether the step moves the end of an active watch to a later time.
func (c AdvanceWatch) postpones(s *State, r *Rollout) bool {
	isLater := !r.Watch.Until.IsZero() && c.Until.After(r.Watch.Until)
	return s.Level() >= LevelApplications && c.State == WatchWatching && r.Watch.State.Active() && isLater
}

// check refuses a step that the watch may not take. Users can change the group or delete a secret while the leader
// plans, so the obstacles are checked again here.
func (c AdvanceWatch) check(s *State, g *Group, r *Rollout) error {
	allowed := watchSteps[r.Watch.State]
	if r.HasSwitched() {
		allowed = switchedWatchSteps[r.Watch.State]
	}
	if !slices.Contains(allowed, c.State) && !c.postpones(s, r) {
		return Errorf(Conflict, "group", g.Name, "has rollout %d, whose watch cannot go from %q to %q", r.ID, r.Watch.State, c.State)
	}

	needsInstance := r.HasSwitched() && c.State == WatchComparing
	i, exists := s.Instances.Get(c.Instance)
	isOld := exists && i.Group == g.Name && i.Release() == r.From
	if (needsInstance && !isOld) || (!needsInstance && c.Instance != "") {
		return Errorf(Conflict, "group", g.Name, "cannot be compared with instance %q", c.Instance)
	}

	if !r.HasSwitched() && (c.State == WatchComparing || c.State == WatchRolledBack) {
		if obstacle := s.WatchObstacle(g, r); obstacle != "" {
			return Errorf(Conflict, "group", g.Name, "cannot run %s again: %s", r.From, obstacle)
		}
	}
	return checkReason(g.Name, c.Outcome)
}

// firstWatch returns the watch of a rollout that succeeds now; zero for none. It must be called before the held
// secrets are deleted.
func (tx *Tx) firstWatch(r *Rollout, outcome string) RolloutWatch {
	g, exists := tx.Groups.Get(r.Group)
	if tx.Level() < LevelOperations || !exists || r.Rollback || r.From.IsZero() || outcome == NotTried || g.NumCompleted() > 0 || outcome == RanToCompletion {
		return RolloutWatch{}
	}

	lasts := g.Update.WatchOrDefault()
	if lasts == 0 {
		return RolloutWatch{}
	}
	return RolloutWatch{State: WatchWatching, Since: tx.Meta.Time, Until: tx.Meta.Time.Add(lasts), ReportOnly: tx.whyReportOnly(r)}
}

// whyReportOnly says why a rollout must not be undone after its success, or "". Success tells users that the old
// credentials are no longer needed, so they may have been revoked.
func (s *State) whyReportOnly(r *Rollout) string {
	if len(s.heldSecrets.Keys(r.Group+"/")) > 0 {
		return "the rollout changed a secret, and an earlier value is never restored"
	}
	if r.From.SameVersion(r.To) {
		return "the rollout was a restart of the same version"
	}

	from, errFrom := s.TemplateAt(r.From.Template, r.From.Version)
	to, errTo := s.TemplateAt(r.To.Template, r.To.Version)
	if errFrom != nil || errTo != nil {
		return ""
	}
	for _, name := range from.secretNames() {
		if !to.usesSecret(name) {
			return fmt.Sprintf("%s needs secret %s, which may have been revoked", r.FromName(), name)
		}
	}
	return ""
}

// endWatch cuts the watch of a group's newest rollout short, if it goes on. A control of the release keep stays.
func (tx *Tx) endWatch(group, outcome string, keep Release) {
	r := tx.LastRollout(group)
	if r == nil || !r.Watch.State.Active() {
		return
	}

	tx.edit(&tx.State.Rollouts, r, func(r *Rollout) { r.Watch.enter(WatchEnded, outcome, tx.Meta.Time) })
	tx.releaseControl(group, r.From, keep == r.From)
}

// releaseControl stops a group's control, unless it is to be kept or is protected. Then it becomes an ordinary instance.
func (tx *Tx) releaseControl(group string, of Release, keep bool) {
	i := tx.activeControl(group)
	switch {
	case i == nil:
	case keep || i.Protection.InForce(tx.Meta.Time):
		tx.edit(&tx.State.Instances, i, func(i *Instance) { i.ControlOf = 0 })
	default:
		stop := StopInstances{Instances: []string{i.ID}, Cause: "the comparison with " + of.String() + " has ended"}
		_, _ = stop.Apply(tx) // it refuses only unknown instances and old terms
	}
}

// activeControl returns the control of a group, or nil.
func (s *State) activeControl(group string) *Instance {
	for _, i := range s.InstancesOf(group) {
		if i.IsControl() && i.State.Active() {
			return i
		}
	}
	return nil
}

// checkControl refuses the launch of a control that no watch asks for, or of a second one.
func (c LaunchInstances) checkControl(s *State, g *Group) error {
	r := s.LastRollout(g.Name)
	isWanted := r != nil && r.ID == c.ControlOf && r.State == RolloutSucceeded && r.Watch.State == WatchComparing
	if !isWanted || c.Release != r.From || len(c.Launches) != 1 || s.activeControl(g.Name) != nil {
		return Errorf(Conflict, "group", g.Name, "needs no instance of %s to compare with", c.Release)
	}
	if obstacle := s.WatchObstacle(g, r); obstacle != "" {
		return Errorf(Conflict, "group", g.Name, "cannot run %s again: %s", r.From, obstacle)
	}
	return nil
}

// wasRolledBackByWatch reports whether a watch has returned a group to its version, and no other version has
// succeeded since.
func (s *State) wasRolledBackByWatch(g *Group) bool {
	for _, r := range s.Rollouts.Backward(g.Name + "/") {
		if r.Reverts != 0 && r.To.SameVersion(g.Release()) {
			return true
		}
		if r.State == RolloutSucceeded && !r.From.SameVersion(r.To) {
			return false
		}
	}
	return false
}

// notifyOfWatch queues an event if a watch has just rolled back or reported.
func (tx *Tx) notifyOfWatch(r *Rollout) {
	a := Alert{Name: r.Group, Since: r.StartedAt, Hint: "see: paceline rollout status " + r.Group}
	subject := fmt.Sprintf("rollout %d of group %s (%s)", r.ID, r.Group, r.Title())

	switch r.Watch.State {
	case WatchRolledBack:
		a.Code = "rollout_failed"
		a.Message = subject + " failed during its watch and is being rolled back: " + r.Watch.Outcome
	case WatchReported:
		a.Code = "rollout_suspect"
		a.Message = subject + " may be faulty and was not rolled back: " + r.Watch.Outcome
	default:
		return
	}
	tx.notifyFailure(a)
}
