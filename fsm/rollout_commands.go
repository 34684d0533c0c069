package fsm

import "cmp"

// AdvanceRollout records what the reconciler has found out about a rollout. It is refused
// if the rollout has changed since, as by a pause or a newer one.
type AdvanceRollout struct {
	Group    string `json:"group"`
	Revision uint64 `json:"revision"`
	Term     uint64 `json:"term"`
	RolloutProgress
	// Excuse says that the launches so far do not count against the version.
	Excuse bool `json:"excuse,omitempty"`
	// Remeasure discards what the proxies have measured. It is used from [LevelCanaries] on.
	Remeasure bool `json:"remeasure,omitempty"`
}

// Name implements [Command].
func (AdvanceRollout) Name() string { return "AdvanceRollout" }

// Apply implements [Command]; its value is the [*Rollout].
func (c AdvanceRollout) Apply(tx *Tx) (any, error) {
	if err := tx.fence("group", c.Group, c.Term); err != nil {
		return nil, err
	}
	g, r, err := tx.groupInRollout(c.Group)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(CheckRevision("rollout", c.Group, &c.Revision, r.Revision), r.checkStep(c.State)); err != nil {
		return nil, err
	}
	if err := tx.checkRunFirst(g.Name); err != nil && c.State.Terminal() {
		return nil, err
	}
	if c.State.Terminal() && tx.runsOtherRelease(g) {
		return nil, Errorf(Conflict, "group", g.Name, "still has instances of another release")
	}
	if c.State == RolloutRollingBack && r.State != c.State {
		if obstacle := tx.AutoRollbackObstacle(g.Name, r.From); obstacle != "" {
			return nil, Errorf(Conflict, "group", g.Name, "cannot be rolled back automatically: %s", obstacle)
		}
	}
	next := *r
	next.RolloutProgress = c.RolloutProgress
	next.State, next.Replaced = r.State, max(r.Replaced, c.Replaced)
	if c.Replaced > r.Replaced || c.Passed > r.Passed || c.Share != r.Share || c.Waiting == "" && r.Waiting != "" {
		next.ProgressAt = tx.Meta.Time
	}
	if c.Share != r.Share || c.Remeasure {
		next.ShareSince = tx.Meta.Time
	}
	if c.Excuse {
		next.JudgedFrom = tx.Meta.Time
	}
	if c.State == RolloutRollingBack {
		tx.giveRelease(g, r.From)
	}
	if c.State == RolloutSucceeded {
		tx.dropOldCompletion(g)
	}
	if c.State != r.State && (c.State == RolloutRollingBack || c.State == RolloutFailed) {
		tx.rollBackWaitingMembers(g, "failed")
	}
	tx.notifyFailedRollout(r, c.RolloutProgress)
	return tx.moveRollout(&next, c.State, c.Outcome), nil
}

// RollBackGroup takes back the rollout that is under way, or else begins one to the
// good version before the present one. Repeated while it is under way, it changes nothing.
type RollBackGroup struct {
	Group string `json:"group"`
	// Version chooses an earlier good version of the group's template; 0 for the last one.
	Version int    `json:"version,omitempty"`
	Reason  string `json:"reason,omitempty"`
	// Rollout, if given, must be the group's newest one. It is used from [LevelCanaries] on.
	Rollout int `json:"rollout,omitempty"`
	// ChangeVolumes allows a version that drops or remounts a volume.
	ChangeVolumes bool `json:"changeVolumes,omitempty"`
}

// Name implements [Command].
func (RollBackGroup) Name() string { return "RollBackGroup" }

// Apply implements [Command]; its value is the [*Rollout].
func (c RollBackGroup) Apply(tx *Tx) (any, error) {
	g, err := tx.livingGroup(c.Group)
	if err := cmp.Or(err, checkReason(c.Group, c.Reason), tx.CheckNewestRollout(c.Group, c.Rollout)); err != nil {
		return nil, err
	}
	asked := func(r Release) bool { return c.Version == 0 || r.Template == g.Template && r.Version == c.Version }
	switch r := tx.ActiveRollout(g.Name); {
	case r == nil && c.Version == g.Version:
		return nil, Errorf(Conflict, "group", g.Name, "runs version %d already", g.Version)
	case r == nil:
	case (r.Rollback || r.State == RolloutRollingBack) && asked(g.Release()):
		return r, nil
	case asked(r.From):
		if err := r.checkStep(RolloutRollingBack); err != nil {
			return nil, err
		}
		if err := tx.attachVolumes(g, r.From, c.ChangeVolumes); err != nil {
			return nil, err
		}
		tx.giveRelease(g, r.From)
		if err := tx.checkShares(g.Name); err != nil {
			return nil, err
		}
		tx.rollBackWaitingMembers(g, "was rolled back")
		return tx.moveRollout(r, RolloutRollingBack, tx.byActor("taken back", c.Reason)), nil
	}
	to, err := tx.earlierRelease(g, c.Version)
	if err != nil {
		return nil, err
	}
	if err := tx.attachVolumes(g, to, c.ChangeVolumes); err != nil {
		return nil, err
	}
	ports := tx.portsOf(g.Name)
	r := tx.beginRollout(g, Rollout{From: tx.LastGood(g), To: to, Rollback: true, Reason: cmp.Or(c.Reason, "a rollback")})
	tx.giveRelease(g, to)
	if err := cmp.Or(tx.checkNewPorts(ports), tx.checkShares(g.Name)); err != nil { // another group may have taken the old version's port
		return nil, err
	}
	tx.rollBackWaitingMembers(g, "was rolled back")
	return r, nil
}

// earlierRelease finds the newest good release of a version; for 0, of the version before the group's.
func (s *State) earlierRelease(g *Group, version int) (Release, error) {
	want := Release{Template: g.Template, Version: version}
	if version == 0 {
		if want = s.previous(g.Name, g.Release()); want.IsZero() {
			return Release{}, errNoWayBack(g.Name)
		}
		if last := s.LastRollout(g.Name); last.State == RolloutRolledBack || s.wasRolledBackByWatch(g) { // whoever comes a moment late must not leave the good version
			return Release{}, Errorf(Conflict, "group", g.Name, "is back on %s already: its last rollout was taken back", g.Release()).
				WithHint("to go further back: paceline group rollback %s --to %d", g.Name, want.Version)
		}
	}
	for _, r := range s.Rollouts.Backward(g.Name + "/") {
		for _, to := range r.ways() {
			if !to.SameVersion(want) || version == 0 && to != want {
				continue
			}
			if t, err := s.TemplateAt(to.Template, to.Version); err == nil && t.CreatedAt.After(r.StartedAt) {
				return Release{}, errVersionGone(to) // the template was deleted, and another one has its name
			}
			return to, cmp.Or(s.checkLaunchable(to), s.checkRelease(g, to))
		}
	}
	return Release{}, Errorf(NotFound, "group", g.Name, "has no version %d among the last %d that have worked", want.Version, keptRollouts).
		WithHint("see: paceline rollout list %s", g.Name)
}

// RestartGroup begins a rollout to the version that the group has. A group that has completed runs again.
type RestartGroup struct {
	Group  string `json:"group"`
	Reason string `json:"reason,omitempty"`
}

// Name implements [Command].
func (RestartGroup) Name() string { return "RestartGroup" }

// Apply implements [Command]; its value is the [*Rollout].
func (c RestartGroup) Apply(tx *Tx) (any, error) {
	g, err := tx.livingGroup(c.Group)
	if err := cmp.Or(err, checkReason(c.Group, c.Reason)); err != nil {
		return nil, err
	}
	tx.releaseHold(g.Name)
	if tx.HasCompleted(g) {
		return tx.runAgain(g, cmp.Or(c.Reason, "a restart")), nil
	}
	return tx.restart(g, cmp.Or(c.Reason, "a restart")), nil
}

// restart begins a rollout to the group's version. It inherits a pause, or it would
// spread a version that somebody holds back.
func (tx *Tx) restart(g *Group, reason string) *Rollout {
	r := Rollout{From: tx.LastGood(g), To: g.Release(), Run: tx.wantedRun(g.Name), Reason: reason}
	if last := tx.ActiveRollout(g.Name); last != nil && last.State == RolloutPaused {
		r.RolloutProgress = RolloutProgress{State: RolloutPaused, Step: last.Step, Outcome: last.Outcome, AsksAbout: last.AsksAbout}
	}
	row := tx.beginRollout(g, r)
	tx.giveRelease(g, row.To)
	return row
}

// PauseRollout holds a group's rollout at its step.
type PauseRollout struct {
	Group string `json:"group"`
	// Rollout, if given, must be the group's newest one. It is used from [LevelCanaries] on.
	Rollout int `json:"rollout,omitempty"`
}

// Name implements [Command].
func (PauseRollout) Name() string { return "PauseRollout" }

// Apply implements [Command]; its value is the [*Rollout].
func (c PauseRollout) Apply(tx *Tx) (any, error) {
	_, r, err := tx.groupInRollout(c.Group)
	if err := cmp.Or(err, tx.CheckNewestRollout(c.Group, c.Rollout)); err != nil {
		return nil, err
	}
	if err := r.checkStep(RolloutPaused); err != nil {
		return nil, err
	}
	return tx.moveRollout(r, RolloutPaused, tx.byActor("paused", "")), nil
}

// ResumeRollout lets a paused, stalled or failed rollout go on. Earlier failures no
// longer count.
type ResumeRollout struct {
	Group string `json:"group"`
	// Rollout, if given, must be the group's newest one. It is used from [LevelCanaries] on.
	Rollout int `json:"rollout,omitempty"`
}

// Name implements [Command].
func (ResumeRollout) Name() string { return "ResumeRollout" }

// Apply implements [Command]; its value is the [*Rollout].
func (c ResumeRollout) Apply(tx *Tx) (any, error) {
	g, r, err := tx.groupInRollout(c.Group)
	if err := cmp.Or(err, tx.CheckNewestRollout(c.Group, c.Rollout)); err != nil {
		return nil, err
	}
	if run := tx.AwaitedRun(g.Name); run != nil && run.State.Terminal() {
		return nil, tx.checkRunFirst(g.Name)
	}
	if r.State == RolloutRunning {
		return r, nil
	}
	if err := r.checkStep(RolloutRunning); err != nil {
		return nil, err
	}
	tx.edit(&tx.State.Groups, g, func(g *Group) { g.RetriedAt = tx.Meta.Time })
	return tx.resume(r), nil
}

// resume lets a rollout run, with a new deadline and without its earlier failures.
func (tx *Tx) resume(r *Rollout) *Rollout {
	next := *r
	next.ProgressAt, next.JudgedFrom = tx.Meta.Time, tx.Meta.Time
	return tx.moveRollout(&next, RolloutRunning, "")
}

// groupInRollout returns a group with its rollout, and refuses if none is under way.
func (s *State) groupInRollout(name string) (*Group, *Rollout, error) {
	g, err := s.livingGroup(name)
	if err != nil {
		return nil, nil, err
	}
	r := s.ActiveRollout(name)
	if r == nil {
		return nil, nil, Errorf(Conflict, "group", name, "has no rollout under way").WithHint("see: paceline rollout list %s", name)
	}
	return g, r, nil
}

// CheckNewestRollout refuses an act that was meant for another rollout than a group's newest. The id 0 means any.
func (s *State) CheckNewestRollout(group string, id int) error {
	if r := s.LastRollout(group); id != 0 && r != nil && r.ID != id {
		return Errorf(Conflict, "group", group, "is at rollout %d (%s), not %d", r.ID, r.Title(), id).WithHint("see: paceline rollout status %s", group)
	}
	return nil
}

// giveRelease stores a group with another release.
func (tx *Tx) giveRelease(g *Group, r Release) {
	if g.Release() != r {
		tx.dateArtifacts(tx.State, g.Release(), r)
		tx.edit(&tx.State.Groups, g, func(g *Group) { g.setRelease(r); g.UpdatedAt = tx.Meta.Time })
	}
}

// runsOtherRelease reports whether a living instance of a group is not of the group's release.
func (s *State) runsOtherRelease(g *Group) bool {
	for _, i := range s.InstancesOf(g.Name) {
		if !i.State.Terminal() && i.Release() != g.Release() && !s.IsStranded(i) {
			return true
		}
	}
	return false
}
