package volumes

import (
	"context"

	"github.com/pacelinehq/paceline/internal/async"
)

// step is one attempt of a task. It looks at the newest state, and returns nil if nothing is left to do.
type step func(ctx context.Context) error

// task repeats a step until it succeeds or the state no longer asks for it.
type task struct {
	cancel context.CancelFunc
	// failure is the error of the last attempt; the manager's mutex guards it.
	failure error
}

// setTasks starts the wanted tasks that do not run, and cancels all others.
func (m *Manager) setTasks(wanted map[string]step) {
	m.mu.Lock()
	defer m.mu.Unlock()

	for key, t := range m.tasks {
		if wanted[key] == nil {
			t.cancel()
		}
	}

	for key, attempt := range wanted {
		if m.tasks[key] != nil {
			continue
		}

		ctx, cancel := context.WithCancel(m.life)
		t := &task{cancel: cancel}
		m.tasks[key] = t
		m.work.Go(func() { m.runTask(ctx, key, t, attempt) })
	}
}

func (m *Manager) runTask(ctx context.Context, key string, t *task, attempt step) {
	for pause := taskBackoff.First; ctx.Err() == nil; pause = taskBackoff.Next(pause) {
		err := attempt(ctx)
		if err == nil || ctx.Err() != nil {
			break
		}

		m.noteFailure(key, t, err)
		async.Sleep(ctx, pause)
	}
	t.cancel()

	m.mu.Lock()
	delete(m.tasks, key)
	m.mu.Unlock()

	m.Reconcile() // the state may ask for it again by now
}

// noteFailure logs an error unless the task has just had the same one.
func (m *Manager) noteFailure(key string, t *task, err error) {
	m.mu.Lock()
	isNew := t.failure == nil || t.failure.Error() != err.Error()
	t.failure = err
	m.mu.Unlock()

	if isNew {
		m.log.Warn("a volume task failed; retrying", "task", key, "error", err)
		m.changed.Fire()
	}
}

// failureOf returns the last error of a task that is still trying.
func (m *Manager) failureOf(key string) error {
	m.mu.Lock()
	defer m.mu.Unlock()

	t := m.tasks[key]
	if t == nil {
		return nil
	}
	return t.failure
}
