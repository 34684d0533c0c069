// Package cron is the leader's loop that starts scheduled runs. It only computes which times are due;
// [fsm.FireCron] decides what becomes of them, once, whoever leads. See DESIGN.md.
package cron

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

const (
	// checkEvery is the longest pause between two passes. It bounds how late a jump of the clocks is noticed.
	checkEvery = 5 * time.Second
	// recheckAfter is the pause after a pass that has proposed something, or that waits for the clocks.
	recheckAfter = 250 * time.Millisecond
	// proposeTimeout bounds the writes of one pass.
	proposeTimeout = 10 * time.Second
)

// Cluster is what a [Loop] needs of the cluster.
type Cluster interface {
	State() *fsm.State
	Now() time.Time
	Propose(ctx context.Context, c fsm.Command) (fsm.Result, error)
}

// Loop is the leader's task that starts the runs of crons.
type Loop struct {
	Cluster Cluster
	// ClockAhead returns how far cluster time, which never goes back, is ahead of the nodes' clocks.
	// A new leader does not know that until it has read them.
	ClockAhead func() (d time.Duration, known bool)
	Log        *slog.Logger
}

// Run works until ctx ends.
func (l *Loop) Run(ctx context.Context, term uint64) error {
	ctx = fsm.WithActor(ctx, "cron")

	var schedules []schedule
	for {
		ahead, isKnown := l.ClockAhead()
		if !isKnown { // cluster time alone may be behind by an outage, or years ahead
			if !async.Sleep(ctx, recheckAfter) {
				return nil
			}
			continue
		}

		now := l.Cluster.Now().Add(-ahead)
		schedules = activeSchedules(l.Cluster.State(), schedules)

		var commands []fsm.Command
		for _, s := range schedules {
			if c := s.plan(term, now, ahead); c != nil {
				commands = append(commands, c)
			}
		}

		// Every start is at a full minute.
		pause := min(checkEvery, now.Truncate(time.Minute).Add(time.Minute).Sub(now))
		if len(commands) > 0 {
			l.propose(ctx, commands)
			pause = recheckAfter
		}
		if !async.Sleep(ctx, pause) {
			return nil
		}
	}
}

// activeSchedules returns the schedules of the crons that may start runs. Those of unchanged rows are reused.
func activeSchedules(s *fsm.State, previous []schedule) (active []schedule) {
	known := make(map[*fsm.Cron]schedule, len(previous))
	for _, p := range previous {
		known[p.cron] = p
	}

	for _, c := range s.Crons.All() {
		g, exists := s.Groups.Get(c.Group)
		if c.Paused || !exists || g.Deleting {
			continue
		}

		current, isKnown := known[c]
		if !isKnown {
			current = scheduleOf(c)
		}
		active = append(active, current)
	}
	return active
}

// propose proposes commands side by side, so that they share entries of the log. What fails is planned again.
func (l *Loop) propose(ctx context.Context, commands []fsm.Command) {
	limited, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()

	var proposals sync.WaitGroup
	for _, c := range commands {
		proposals.Go(func() {
			_, err := l.Cluster.Propose(limited, c)
			if err != nil && ctx.Err() == nil && fsm.KindOf(err) != fsm.Conflict {
				l.Log.Warn("cannot record the start of a cron; will retry", "command", c.Name(), "error", err)
			}
		})
	}
	proposals.Wait()
}
