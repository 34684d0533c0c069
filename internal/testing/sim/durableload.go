package sim

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

// durableLoad is the load of the storage protocol. The stores, the shard map's planner and the schedulers are the
// nodes' own. The proxies and the programs are simulated.
type durableLoad struct {
	*durableService
	history durableHistory
	// staleReads is for a planted bug.
	staleReads sync.Map

	mu     sync.Mutex
	owners map[string]*keyOwner // by instance
}

func newDurableLoad(w *World) *durableLoad {
	d := &durableLoad{durableService: w.service, owners: map[string]*keyOwner{}}
	w.customize = func(m *machine, _ *config.Config, env *node.Environment) {
		_, epoch := m.process()
		env.AlarmSender = d.plantInSender(keyProxy{d, keyRouter{m, epoch}})
		env.InternalPorts = openPorts{m}
	}
	return d
}

// run returns when the load is over. Requests may still be under way then.
func (d *durableLoad) run(ctx context.Context) { d.operate(ctx, d.sendRequests) }

// sendRequests waits for no response, so that frozen owners do not slow the clients down.
func (d *durableLoad) sendRequests(ctx context.Context) {
	c := &loadClient{w: d.w, rng: d.w.newRand(7000)}
	for pause(ctx, between(c.rng, time.Millisecond, 80*time.Millisecond)) == nil {
		lot := d.drawLot(c.rng)
		m := c.node()
		if m == nil {
			continue
		}
		_, epoch := m.process()
		d.requests.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, keyTimeout)
			defer cancel()
			_, _ = keyProxy{d, keyRouter{m, epoch}}.send(ctx, durablekeys.Delivery{Key: lotName(lot)}) // the history has what the owner did
		})
	}
}

// finish waits for the last alarms, and reads every key once more, to find lost and late writes.
func (d *durableLoad) finish(ctx context.Context) {
	lots := d.newestLot() + 1
	limit, cancel := context.WithTimeout(ctx, alarmsEndWithin)
	defer cancel()

	// By then, the frozen owners have woken up, and made their last writes.
	_ = pause(limit, 2*longestStall+opTimeout)
	for len(d.keysWithAlarms(ctx)) > 0 && pause(limit, time.Second) == nil {
	}
	if left := d.keysWithAlarms(ctx); len(left) > 0 {
		d.w.violate(alarmsAreDelivered, "%s after the cluster has converged, these are still set: %+v", alarmsEndWithin, left)
	}

	for n := range lots {
		if err := d.w.retry(ctx, func(ctx context.Context, _ *store.Store) error { return d.readAsOwner(ctx, lotName(n)) }); err != nil {
			d.w.violate("keys are served", "%s: %v", lotName(n), err)
			return
		}
	}
	d.history.complete()
}

func (d *durableLoad) keysWithAlarms(ctx context.Context) (keys []durablekeys.Summary) {
	err := d.w.retry(ctx, func(ctx context.Context, s *store.Store) (err error) {
		keys, _, err = s.DurableKeys().List(ctx, durableGroup, "", "", durablekeys.MaxReadValues)
		return err
	})
	if err != nil {
		d.w.violate("keys are served", "they cannot be listed: %v", err)
	}
	return slices.DeleteFunc(keys, func(k durablekeys.Summary) bool { return k.Alarm.ID == 0 })
}

func (d *durableLoad) readAsOwner(ctx context.Context, key string) error {
	c, host := d.w.ownerOf(d.w.committedState(), key)
	if host == nil {
		return fmt.Errorf("%s has no owner", key)
	}

	if o := d.read(ctx, host, c); o.outcome != outcomeOK {
		return fmt.Errorf("the read has failed: %s", o)
	}
	return nil
}
