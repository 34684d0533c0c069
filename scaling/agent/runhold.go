package agent

import "context"

// HoldRuns keeps the agent from beginning runs until release is called. Only the process that has started
// a command learns its exit status, so a node that is about to be replaced begins none.
func (a *Agent) HoldRuns() (release func()) {
	released := make(chan struct{})
	a.mu.Lock()
	defer a.mu.Unlock()
	a.runsHeld = released

	return func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.runsHeld = nil
		close(released)
	}
}

// OwnRuns returns the IDs of the runs that this agent has begun, and whose end the cluster does not know yet.
func (a *Agent) OwnRuns() (ids []string) {
	a.mu.Lock()
	defer a.mu.Unlock()

	for id, w := range a.workers {
		if w.isOwnRun {
			ids = append(ids, id)
		}
	}
	return ids
}

// admitRun waits while runs are held. It reports false if ctx ends first.
func (w *worker) admitRun(ctx context.Context) bool {
	for {
		w.agent.mu.Lock()
		held := w.agent.runsHeld
		w.isOwnRun = held == nil
		w.agent.mu.Unlock()
		if held == nil {
			return true
		}

		select {
		case <-held:
		case <-ctx.Done():
			return false
		}
	}
}
