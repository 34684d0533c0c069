package fsm

// dropOldRuns makes room for a new run of a group. Each cron has a history of its own, so that frequent runs
// push out no others; the runs of deleted crons share one. Runs that a rollout, a version or a cron needs stay.
func (tx *Tx) dropOldRuns(next *Run) {
	needed := map[int]bool{}
	for _, rollout := range tx.Rollouts.Prefix(next.Group + "/") {
		needed[rollout.Run] = true
	}
	for _, c := range tx.Crons.Prefix(next.Group + "/") {
		needed[c.Status.LastFailure.Run] = true
	}

	own, _ := tx.historyOf(next)
	newer := map[string]int{own: 1}

	var old []string
	for key, r := range tx.Runs.Backward(next.Group + "/") {
		history, kept := tx.historyOf(r)
		if newer[history] >= kept && r.State.Terminal() && !r.holdsRollouts() && !needed[r.ID] && !tx.preventsRepeat(r) {
			old = append(old, key)
		}
		newer[history]++
	}

	for _, key := range old {
		tx.del(&tx.State.Runs, key)
	}
}

// historyOf names the history that a run belongs to, and returns how many runs that keeps.
func (s *State) historyOf(r *Run) (name string, kept int) {
	switch {
	case r.Cron == "":
		return "", keptRuns
	case s.Crons.Has(r.Group + "/" + r.Cron):
		return "cron " + r.Cron, keptCronResults
	}
	return "deleted crons", keptCronResults
}

// nextRunID returns the ID of a group's next run. The newest run is never dropped, so no ID is used again.
func (s *State) nextRunID(group string) int {
	for _, r := range s.Runs.Backward(group + "/") {
		return r.ID + 1
	}
	return 1
}

// countOwnRuns counts the living runs of a group that no cron has started. Crons have limits of their own.
func (s *State) countOwnRuns(group string) (n int) {
	for _, r := range s.LivingRuns(group) {
		if r.Cron == "" {
			n++
		}
	}
	return n
}
