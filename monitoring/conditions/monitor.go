package conditions

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

const (
	// checkEvery is the pause between two runs of a check.
	checkEvery = 2 * time.Second
	// clearAfter is how long a fault must be absent before its condition ends.
	clearAfter = 10 * time.Second
)

// Check returns the faults that it finds now, without start times. It may block until ctx ends, which
// delays no other check.
type Check func(ctx context.Context) []fsm.NodeCondition

// fault is the result of a check that has found one fault.
func fault(t fsm.ConditionType, subject, message string) []fsm.NodeCondition {
	return []fsm.NodeCondition{{Type: t, Subject: subject, Message: message}}
}

// Monitor measures the conditions of one node.
type Monitor struct {
	clusterTime func() time.Time
	log         *slog.Logger
	checks      []Check

	mu       sync.Mutex
	episodes [][]episode // by check
}

// episode is a fault that a check has found, with no gap of clearAfter since.
type episode struct {
	condition fsm.NodeCondition
	lastSeen  time.Time
	// confirmed is set once the fault has been seen twice.
	confirmed bool
}

// NewMonitor returns a monitor. The start times of conditions are read from clusterTime.
func NewMonitor(clusterTime func() time.Time, log *slog.Logger, checks ...Check) *Monitor {
	return &Monitor{clusterTime: clusterTime, log: log, checks: checks, episodes: make([][]episode, len(checks))}
}

// Run repeats the checks until ctx ends.
func (m *Monitor) Run(ctx context.Context) {
	var wg sync.WaitGroup
	for k, check := range m.checks {
		wg.Go(func() {
			for async.Sleep(ctx, checkEvery) {
				before, after := m.observe(k, check(ctx))
				m.logChanges(before, after)
			}
		})
	}
	wg.Wait()
}

// observe takes the result of one run of a check. It returns the check's conditions before and after.
func (m *Monitor) observe(check int, faults []fsm.NodeCondition) (before, after []fsm.NodeCondition) {
	now, began := time.Now(), m.clusterTime()

	m.mu.Lock()
	defer m.mu.Unlock()

	list := m.episodes[check]
	before = confirmed(list)
	for _, found := range faults {
		at := slices.IndexFunc(list, func(e episode) bool { return e.condition.Same(found) })
		if at < 0 {
			found.Since = began
			list = append(list, episode{condition: found, lastSeen: now})
			continue
		}
		found.Since = list[at].condition.Since
		list[at] = episode{condition: found, lastSeen: now, confirmed: true}
	}
	m.episodes[check] = slices.DeleteFunc(list, func(e episode) bool { return now.Sub(e.lastSeen) >= clearAfter })
	return before, confirmed(m.episodes[check])
}

// logChanges must not be called with the lock held: the log may be on the disk that has stalled.
func (m *Monitor) logChanges(before, after []fsm.NodeCondition) {
	for _, c := range after {
		if !slices.ContainsFunc(before, c.Same) {
			m.log.Warn("this node has a condition", "condition", c.Type, "subject", c.Subject, "reason", c.Message)
		}
	}
	for _, c := range before {
		if !slices.ContainsFunc(after, c.Same) {
			m.log.Info("a condition of this node has ended", "condition", c.Type, "subject", c.Subject)
		}
	}
}

// Current returns the node's conditions. It reads only memory.
func (m *Monitor) Current() []fsm.NodeCondition {
	m.mu.Lock()
	defer m.mu.Unlock()

	return fsm.NormalizeConditions(confirmed(slices.Concat(m.episodes...)))
}

func confirmed(episodes []episode) (list []fsm.NodeCondition) {
	for _, e := range episodes {
		if e.confirmed {
			list = append(list, e.condition)
		}
	}
	return list
}
