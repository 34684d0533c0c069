package proxy

import (
	"context"
	"sync"
	"time"
)

// tenureWatch ends a service's tunnels and streams when their shard gets another epoch. The zero value is ready.
type tenureWatch struct {
	mu      sync.Mutex
	tenures map[tenure]*watchedTenure // those that have had a stream, until they end
}

type watchedTenure struct {
	// key is any key of the shard. It finds the shard again after a reshard has renumbered it.
	key   string
	ended context.Context
	end   context.CancelFunc
}

// watch returns a context that ends with a tenure, which may be at once.
func (w *tenureWatch) watch(t tenure, key string, newest func() *target) context.Context {
	w.mu.Lock()
	defer w.mu.Unlock()

	watched := w.tenures[t]
	if watched != nil {
		return watched.ended
	}

	watched = &watchedTenure{key: key}
	watched.ended, watched.end = context.WithCancel(context.Background())
	if !w.lasts(t, key, newest()) { // read under the lock, so that no sweep is missed
		watched.end()
		return watched.ended
	}

	if w.tenures == nil {
		w.tenures = map[tenure]*watchedTenure{}
	}
	w.tenures[t] = watched
	return watched.ended
}

// sweep ends the tenures that the service's newest target, which may be nil, does not have.
func (w *tenureWatch) sweep(newest *target) {
	w.mu.Lock()
	defer w.mu.Unlock()

	for t, watched := range w.tenures {
		if !w.lasts(t, watched.key, newest) {
			watched.end()
			delete(w.tenures, t)
		}
	}
}

// lasts reports whether a key has the same epoch in the newest target of this service.
func (w *tenureWatch) lasts(t tenure, key string, newest *target) bool {
	if newest == nil || &newest.tenures != w || newest.shards == nil {
		return false
	}
	now, err := newest.shards.tenureOf(key)
	return err == nil && now.keyspace == t.keyspace && now.epoch == t.epoch
}

// closeWhenOutdated closes the instance's side of a tunnel or stream once its client is locked out, or its shard has another
// epoch. stop reports false if that has happened.
func (x *exchange) closeWhenOutdated(c *upConn) (stop func() bool) {
	stopAccess := x.closeWhenInternal(x.w.visit.t, c)
	if !x.attempts.IsSharded {
		return stopAccess
	}

	var grace time.Duration
	if !x.isStream { // a call by h2c, which may be a short one that the owner has finished
		grace = x.p.timing.lostGrace
	}
	stall := x.t.spec.Timeouts.Stall.Std()
	ended := x.t.tenures.watch(x.shard.tenure, x.shard.key, x.newest)
	stopTenure := context.AfterFunc(ended, func() {
		time.AfterFunc(grace, func() { c.endAsMoved(stall) })
	})

	return func() bool {
		isAdmitted, isSameEpoch := stopAccess(), stopTenure()
		return isAdmitted && isSameEpoch
	}
}

// endAsMoved closes the connection of a stream. A gRPC stream first gets some time to finish a message, and to send its status.
func (c *upConn) endAsMoved(within time.Duration) {
	if c.call == nil || !c.call.EndAsMoved() {
		_ = c.Conn.Close()
		return
	}
	time.AfterFunc(within, func() { _ = c.Conn.Close() })
}
