package fsm

import (
	"fmt"
	"strings"
)

// runFirstFor returns the id of the run that must be done before a group's new version is launched; 0 for
// none. A version gets another run only if its last one is known to have failed, or a person has allowed it.
func (tx *Tx) runFirstFor(g *Group) int {
	t, err := tx.TemplateAt(g.Template, g.Version)
	if err != nil || t.RunFirst == nil {
		return 0
	}
	for _, r := range tx.Runs.Backward(g.Name + "/") {
		if r.isFirstOf(t) && (r.IsDone() || r.State.Unclaimed() || r.holdsRollouts()) {
			return r.ID
		}
	}
	release := Release{Template: g.Template, Version: g.Version, Rollout: 1} // of the next rollout, which holds no earlier secrets
	if last := tx.LastRollout(g.Name); last != nil {
		release.Rollout = last.ID + 1
	}
	return tx.addRun(Run{Group: g.Name, Release: release, RunSpec: *t.RunFirst, First: true}).ID
}

// isFirstOf reports whether the run is the runFirst of a version, and not of a deleted template of the same name.
func (r *Run) isFirstOf(t *Template) bool {
	return r.First && r.Release.Template == t.Name && r.Release.Version == t.Version && !r.CreatedAt.Before(t.CreatedAt)
}

// preventsRepeat reports whether a run is the finished runFirst of a version that can still be deployed. From
// [LevelApplications] on, only a version's newest such run counts, because a job may run again and again.
func (s *State) preventsRepeat(r *Run) bool {
	t, err := s.TemplateAt(r.Release.Template, r.Release.Version)
	if err != nil || !r.isFirstOf(t) || !r.IsDone() {
		return false
	}
	if s.Level() < LevelApplications {
		return true
	}

	for _, other := range s.Runs.Prefix(r.Group + "/") {
		if other.ID > r.ID && other.isFirstOf(t) && other.IsDone() {
			return false
		}
	}
	return true
}

// forwardRollout returns the rollout that brings a group a new version, or nil. Ways back and
// restarts of a good version wait for no run.
func (s *State) forwardRollout(group string) *Rollout {
	if r := s.ActiveRollout(group); r != nil && !r.Rollback && r.State != RolloutRollingBack && !r.From.SameVersion(r.To) {
		return r
	}
	return nil
}

// wantedRun returns the id of the runFirst of the version that a group is moving to; 0 for none.
func (s *State) wantedRun(group string) int {
	if r := s.forwardRollout(group); r != nil {
		return r.Run
	}
	return 0
}

// wantsRun reports whether there is still a reason to begin a run.
func (s *State) wantsRun(r *Run) bool {
	_, err := s.livingGroup(r.Group)
	return err == nil && !s.isOverdue(r) && (!r.First || s.wantedRun(r.Group) == r.ID)
}

// AwaitedRun returns the run that keeps a group from launching its new version, or nil: the runFirst of
// any version that may still be at work, and then the rollout's own until it is done.
func (s *State) AwaitedRun(group string) (own *Run) {
	rollout := s.forwardRollout(group)
	if rollout == nil {
		return nil
	}
	for _, r := range s.Runs.Prefix(group + "/") {
		if r.holdsRollouts() {
			return r
		}
		if r.ID == rollout.Run && !r.IsDone() {
			own = r
		}
	}
	return own
}

// MayPlace reports whether it is a run's turn to get a node.
func (s *State) MayPlace(r *Run) bool {
	return r.State == RunPending && s.wantsRun(r) && (!r.First || s.AwaitedRun(r.Group) == r && s.ActiveRollout(r.Group).State != RolloutPaused)
}

// checkRunFirst refuses while a group's rollout waits for a run.
func (s *State) checkRunFirst(group string) error {
	switch r := s.AwaitedRun(group); {
	case r == nil:
		return nil
	case r.State.Terminal():
		return Errorf(Conflict, "group", group, "needs an answer about %s, whose outcome is %q", r.Title(), r.State).WithHint("%s", AnswerHint(group, r.ID))
	default:
		return Errorf(Conflict, "group", group, "waits for %s", r.Title()).WithHint("see: paceline runs logs %s %d", group, r.ID)
	}
}

// cancelUnwantedRuns cancels the unclaimed runs whose rollout or group the entry has given up, or whose deadline has passed.
func (tx *Tx) cancelUnwantedRuns() {
	if tx.Runs.Len() == 0 {
		return
	}
	for _, c := range tx.changes {
		if c.Table != TableGroups && c.Table != TableRuns { // giving a rollout up changes its group
			continue
		}
		group, _, _ := strings.Cut(c.Key, "/")
		for _, r := range tx.LivingRuns(group) {
			switch {
			case !r.State.Unclaimed():
			case tx.isOverdue(r):
				tx.moveRun(r, RunCanceled, "no node had started it by its deadline")
			case !tx.wantsRun(r):
				tx.moveRun(r, RunCanceled, "it is no longer wanted")
			}
		}
	}
}

// failedToBegin reports whether a rollout's runFirst has ended without ever starting.
func (s *State) failedToBegin(r *Rollout) bool {
	run, err := s.LookupRun(r.Group, r.Run)
	return err == nil && run.NotBegun && !run.IsDone()
}

// retryUnbegunRun runs a group's runFirst again if its rollout has failed only because that never started. It returns
// the failed run, or nil. A command that may have begun needs an answer from a person.
func (tx *Tx) retryUnbegunRun(group string) *Run {
	rollout, r := tx.forwardRollout(group), tx.AwaitedRun(group)
	if r == nil || !r.NotBegun || rollout.State == RolloutPaused {
		return nil
	}

	if _, err := (AnswerRun{Group: group, Run: r.ID, Answer: RetryRun}).Apply(tx); err != nil {
		return nil
	}
	return r
}

// explainRetry notes that an apply has retried a runFirst, which is a change even if the group's description is the same.
func (i *PlanItem) explainRetry(failed *Run) {
	if i.Result == PlanUnchanged {
		i.Result = PlanChanged
	}
	i.facts = append(i.facts, failed.ID)
	i.say("retries %s, which never started: %s", failed.Title(), WithoutOutput(failed.Reason))
}

// RunAnswer is a person's decision about a runFirst that has not succeeded.
type RunAnswer string

// The two answers.
const (
	// RetryRun lets the command of the group's present version run, once.
	RetryRun RunAnswer = "retry"
	// AcceptRun takes the run as done.
	AcceptRun RunAnswer = "accept"
)

// AnswerHint names the commands that give the two answers.
func AnswerHint(group string, run int) string {
	return fmt.Sprintf("to run it again: paceline runs retry %s %d; to take it as done: paceline runs accept %s %d", group, run, group, run)
}

// AnswerRun lets a rollout go on that waits for a run which has ended without success. A run takes one answer.
type AnswerRun struct {
	Group  string    `json:"group"`
	Run    int       `json:"run"`
	Answer RunAnswer `json:"answer"`
}

// Name implements [Command].
func (AnswerRun) Name() string { return "AnswerRun" }

// Apply implements [Command]; its value is the [*Rollout].
func (c AnswerRun) Apply(tx *Tx) (any, error) {
	g, rollout, err := tx.groupInRollout(c.Group)
	if err != nil {
		return nil, err
	}
	r := tx.AwaitedRun(c.Group)
	switch {
	case c.Answer != RetryRun && c.Answer != AcceptRun:
		return nil, Errorf(Invalid, "answer", "", "must be %s or %s", RetryRun, AcceptRun)
	case r == nil || r.ID != c.Run || !r.State.Terminal():
		return nil, Errorf(Conflict, "group", c.Group, "needs no answer about run %d", c.Run).WithHint("see: paceline rollout status %s", c.Group)
	case c.Answer == RetryRun && rollout.Run == 0:
		return nil, Errorf(Conflict, "group", c.Group, "is moving to %s, which has no runFirst", rollout.To).
			WithHint("finish the work by hand, then: paceline runs accept %s %d", c.Group, r.ID)
	}
	tx.edit(&tx.State.Runs, r, func(r *Run) { r.Answer = c.Answer })
	next := *rollout
	if c.Answer == RetryRun && r.ID == rollout.Run {
		next.Run = tx.addRun(Run{Group: g.Name, Release: rollout.To, RunSpec: r.RunSpec, First: true}).ID
	}
	return tx.resume(&next), nil
}
