package alarms

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/durablekeys"
	"github.com/pacelinehq/paceline/internal/durablekeys/entries"
	"github.com/pacelinehq/paceline/sharding/replica"
)

const (
	// searchLimit is how many alarms one search returns.
	searchLimit = 16
	// blockedSleep bounds the delay of an alarm whose key moves from an owner without capacity to another one.
	blockedSleep = 500 * time.Millisecond
	// maxOverrun bounds how long a handler that has timed out keeps its place. That is as long again as it has run.
	maxOverrun = 5 * time.Minute
	// maxSleep bounds the delay of an alarm after cluster time has jumped ahead of this node's timers.
	maxSleep = 10 * time.Second
	// troublePause is how long a shard rests after its store has failed a request, and clockPause after the clock has gone back.
	troublePause = time.Second
	clockPause   = 50 * time.Millisecond
)

// Cluster is what a deliverer needs of the cluster.
type Cluster interface {
	State() *fsm.State
	// Now is the cluster's time.
	Now() time.Time
}

// Store has the alarms.
type Store interface {
	// Agenda gets a note when the store begins to lead a shard, and is woken when a keyspace changes.
	Agenda() *Agenda
	// FindDue is [entries.FindDue] in a shard. It finds nothing in one that the store does not lead. It does not wait, so the
	// alarms may not be committed.
	FindDue(shard replica.ID, from entries.Position, limit int) Found
	// Ring begins a delivery; the alarm is zero if none is due. Settle records its outcome.
	Ring(ctx context.Context, t Target) (durablekeys.Alarm, error)
	Settle(ctx context.Context, t Target, o entries.Outcome) error
}

// Found is the result of one search.
type Found struct {
	Due []entries.Due
	// Next is where to go on; "" if no alarm is left.
	Next entries.Position
	// Epoch is that of the shard's leader.
	Epoch uint64
}

// Target is a key in the keyspace, and under the leader, where its alarm was found. The store refuses it under any other:
// a restore or a recovery may have lost the handler's write, and then the handler's success must not clear the alarm.
// Each new leader searches for alarms itself.
type Target struct {
	Group, Key      string
	Keyspace, Epoch uint64
}

// Sender sends an alarm to the owner of its key, and returns the status of the delivery.
type Sender interface {
	SendAlarm(ctx context.Context, d durablekeys.Delivery) (status int, err error)
}

// Config is what a deliverer needs.
type Config struct {
	// Node is the name of the deliverer's node.
	Node    string
	Cluster Cluster
	Store   Store
	Sender  Sender
	Log     *slog.Logger
}

// Deliverer delivers the alarms of the shards that its store leads.
type Deliverer struct {
	cfg    Config
	agenda *Agenda
	wg     sync.WaitGroup

	mu     sync.Mutex
	groups map[string]*group
}

// group is what a deliverer knows of one group's alarms.
type group struct {
	// inFlight has the keys whose alarms are being delivered. A key has one delivery at a time, so the value is where
	// searches have passed an alarm of the key meanwhile: the last place in each shard, because a reshard has two.
	inFlight map[string][]bookmark
	// sending counts, by owner, the handlers that may be running.
	sending map[string]int
	limits  *limits
	tally
}

// New returns a deliverer.
func New(cfg Config) *Deliverer {
	return &Deliverer{cfg: cfg, agenda: cfg.Store.Agenda(), groups: map[string]*group{}}
}

// Run delivers alarms until ctx ends.
func (d *Deliverer) Run(ctx context.Context) {
	defer d.wg.Wait()

	timer := time.NewTimer(maxSleep)
	defer timer.Stop()

	for ctx.Err() == nil {
		timer.Stop()
		if pause, hasAlarms := d.dispatch(ctx); hasAlarms {
			timer.Reset(pause)
		}

		select {
		case <-timer.C:
		case <-d.agenda.wake:
		case <-ctx.Done():
		}
	}
}

// dispatch searches one shard of each group, and returns when to go on.
func (d *Deliverer) dispatch(ctx context.Context) (pause time.Duration, hasAlarms bool) {
	pause = maxSleep
	for _, name := range d.agenda.Groups() {
		if next, exists := d.dispatchGroup(ctx, name); exists {
			pause, hasAlarms = min(pause, next), true
		}
	}
	return pause, hasAlarms
}

func (d *Deliverer) dispatchGroup(ctx context.Context, name string) (pause time.Duration, hasAlarms bool) {
	st := d.cfg.Cluster.State()
	if !IsDeliverable(st, name) {
		return 0, false // a change of its keyspaces wakes the loop
	}

	g, l, full := d.capacity(st, name)
	now := d.cfg.Cluster.Now()
	b, exists := d.agenda.take(name, now, func(n lane) bool { return full[l.ownerAt(n)] })
	isDue := exists && !b.due().After(now)
	switch {
	case isDue:
	case len(full) > 0 && (!exists || b.due().Sub(now) > blockedSleep): // the end of a delivery wakes the loop too
		return blockedSleep, true
	default:
		return b.due().Sub(now), exists
	}

	found := d.cfg.Store.FindDue(b.shard, b.position, searchLimit)
	d.agenda.advanceLanes(name, b.shard, b.position, found.Next)
	switch {
	case found.Next == b.position: // a search makes no progress if the clock has gone back
		d.agenda.mark(name, b.cursor, b.position, now.Add(clockPause))
	case found.Next != "":
		d.agenda.mark(name, b.cursor, found.Next, time.Time{})
	}

	for _, alarm := range found.Due {
		job := delivery{
			Target: Target{Group: name, Key: alarm.Key, Keyspace: b.shard.Keyspace, Epoch: found.Epoch},
			cursor: cursor{b.shard, l.laneOf(alarm.Key)}, position: alarm.Position, isBound: l.isPerOwner(),
		}
		job.owner = l.ownerAt(job.lane)
		d.start(ctx, g, job, l.shareOf(job.owner))
	}
	return 0, true
}

// IsDeliverable reports whether a group takes its alarms and messages now. Otherwise they wait, and count no failures.
func IsDeliverable(st *fsm.State, group string) bool {
	_, data, isDurable := st.DurableKeyspaces(group)
	return isDurable && !data.AlarmsPaused
}

// capacity returns a group with its limits in a state, and the owners that have reached theirs.
func (d *Deliverer) capacity(st *fsm.State, name string) (_ *group, _ *limits, full map[string]bool) {
	d.mu.Lock()
	defer d.mu.Unlock()

	g := d.groups[name]
	if g == nil {
		d.pruneGroups()
		g = &group{inFlight: map[string][]bookmark{}, sending: map[string]int{}}
		d.groups[name] = g
	}
	if g.limits == nil || g.limits.state != st {
		g.limits = limitsOf(st, name, d.cfg.Node)
	}

	full = map[string]bool{}
	for owner, sending := range g.sending {
		if sending >= g.limits.shareOf(owner) {
			full[owner] = true
		}
	}
	return g, g.limits, full
}

// start runs a delivery, or has it wait for the end of its key's present one, or for its owner's capacity.
func (d *Deliverer) start(ctx context.Context, g *group, job delivery, limit int) {
	d.mu.Lock()
	defer d.mu.Unlock()

	if passed, isBusy := g.inFlight[job.Key]; isBusy {
		passed = slices.DeleteFunc(passed, func(b bookmark) bool { return b.shard == job.shard })
		g.inFlight[job.Key] = append(passed, bookmark{cursor: job.cursor, position: job.position})
		return
	}
	if g.sending[job.owner] >= limit {
		d.agenda.mark(job.Group, job.cursor, job.position, time.Time{})
		return
	}

	g.inFlight[job.Key] = nil
	g.sending[job.owner]++
	d.wg.Go(func() { d.run(ctx, g, job) })
}

// run makes a delivery, and frees its place at the owner and its key.
func (d *Deliverer) run(ctx context.Context, g *group, job delivery) {
	began := time.Now()
	r := d.deliver(ctx, job)

	if r.status == durablekeys.StatusTimedOut && job.isBound { // the handler probably still has its worker
		d.wg.Go(func() {
			async.Sleep(ctx, min(time.Since(began), maxOverrun))
			d.release(g, job.owner)
		})
	} else {
		d.release(g, job.owner)
	}
	d.finish(g, job, d.settle(ctx, job, r))
}

// release frees a place at an owner.
func (d *Deliverer) release(g *group, owner string) {
	d.mu.Lock()
	g.sending[owner]--
	if g.sending[owner] == 0 {
		delete(g.sending, owner)
	}
	d.mu.Unlock()

	d.agenda.Wake()
}

// finish counts a delivery, and lets its key have the next one.
func (d *Deliverer) finish(g *group, job delivery, r result) {
	now := d.cfg.Cluster.Now()

	d.mu.Lock()
	passed := g.inFlight[job.Key]
	delete(g.inFlight, job.Key)
	isNews := g.record(job, r, now)
	d.mu.Unlock()

	if isNews { // keys are users' data, so the log has none
		d.cfg.Log.Warn("an alarm has failed, and will be retried", "group", job.Group, "error", r.failure)
	}
	if r.storeErr != nil {
		d.cfg.Log.Debug("cannot update an alarm", "group", job.Group, "error", r.storeErr)
		d.agenda.mark(job.Group, job.cursor, job.position, now.Add(troublePause))
	}
	if r.hasMoved {
		d.agenda.mark(job.Group, job.cursor, job.position, time.Time{})
	}
	for _, b := range passed {
		d.agenda.mark(job.Group, b.cursor, b.position, time.Time{})
	}
	d.agenda.Wake()
}

// pruneGroups forgets the idle groups that have no durable keys any more. The caller has the lock.
func (d *Deliverer) pruneGroups() {
	st := d.cfg.Cluster.State()
	for name, g := range d.groups {
		if _, _, isDurable := st.DurableKeyspaces(name); !isDurable && len(g.inFlight) == 0 {
			delete(d.groups, name)
		}
	}
}
