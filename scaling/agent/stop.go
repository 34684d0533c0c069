package agent

import (
	"context"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/sharding/ownership/shardrelease"
)

// stop ends the instance, however long it takes; it returns false when ctx
// ends first.
func (w *worker) stop(ctx context.Context) (driver.Status, bool) {
	t := w.template()
	for wait := retryBackoff.First; ; wait = retryBackoff.Next(wait) {
		_, release := w.pauses.prevent(ctx) // a paused program could not use its stop timeout
		st, err := w.signalAndKill(ctx, stopSpec(t, w.term()))
		release()
		if err == nil || fsm.KindOf(err) == fsm.NotFound {
			return st, true
		}
		if ctx.Err() != nil {
			return st, false
		}
		w.agent.log.Warn("cannot stop instance", "instance", w.id, "error", err)
		if !async.Sleep(ctx, wait) {
			return st, false
		}
	}
}

// term is the newest term that the worker has seen. Drivers refuse an older one.
func (w *worker) term() uint64 {
	v := w.view.Load()
	if v.row == nil {
		return v.term
	}
	return max(v.term, v.row.Term)
}

// stopSpec is how a template wants its instances to be stopped.
func stopSpec(t *fsm.Template, term uint64) driver.StopSpec {
	rule := t.StopOrDefault()
	return driver.StopSpec{
		Term: term, Signal: rule.Signal, Timeout: rule.Timeout.Std(),
		SignalIsDefault: t.Stop == nil || t.Stop.Signal == "", SignalAll: rule.SignalAll,
	}
}

// signalAndKill makes one attempt to stop the instance. An owner of shards gets its signal like any instance, but its
// stop timeout begins only when it has no shards left, or has had the release timeout to save them (ADR 103).
func (w *worker) signalAndKill(ctx context.Context, spec driver.StopSpec) (driver.Status, error) {
	group := w.rowOrEmpty().Group
	s := w.agent.cfg.Cluster.State()
	if !shardrelease.HasShards(s, group, w.id) {
		return w.driver.Stop(ctx, w.id, spec)
	}

	releaseTimeout := shardrelease.Timeout(s, group)
	if spec.Signal == "KILL" { // the signal itself is the kill
		if !w.awaitRelease(ctx, group, releaseTimeout) {
			return driver.Status{}, ctx.Err()
		}
		return w.driver.Stop(ctx, w.id, spec)
	}

	// The driver gets the longest time that the owner may need, and is interrupted if the owner needs less.
	longest := spec
	longest.Timeout += releaseTimeout
	longest.HeadStart = spec.Timeout / 2

	graceful, interrupt := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer interrupt()
	watcher.Go(func() {
		if w.awaitRelease(graceful, group, releaseTimeout) && async.Sleep(graceful, spec.Timeout) {
			interrupt()
		}
	})

	st, err := w.driver.Stop(graceful, w.id, longest)
	isInterrupted := err != nil && graceful.Err() != nil && ctx.Err() == nil
	if !isInterrupted {
		return st, err
	}
	return w.driver.Stop(ctx, w.id, driver.StopSpec{Term: w.term(), Signal: "KILL", Timeout: spec.Timeout})
}

// awaitRelease waits until the instance has no shards, for up to a limit. It returns false when ctx ends first.
// An old state only shows the shards for longer.
func (w *worker) awaitRelease(ctx context.Context, group string, limit time.Duration) bool {
	end := time.Now().Add(limit)
	for time.Now().Before(end) && shardrelease.HasShards(w.agent.cfg.Cluster.State(), group, w.id) {
		if !async.Sleep(ctx, drainLook) {
			return false
		}
	}
	return true
}
