package sim

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

// valueNames are the values of a durable key. A write gives both its own number, or deletes both.
var valueNames = [...]string{"a", "b"}

// keyChange is what a program writes.
type keyChange struct {
	deletes bool
	alarm   *durablekeys.AlarmChange
}

func (c keyChange) setsAlarm() bool { return c.alarm != nil && !c.alarm.Cancel }

// durableOp is one read or write of a durable key at the storage.
type durableOp struct {
	number int
	node   string
	caller durablekeys.Caller

	isWrite bool
	from    uint64 // the revision that a write names
	keyChange

	call, ret time.Time
	outcome   outcome
	kind      fsm.Kind
	// revision and alarmAt are those of the response. value is the number of the write that it has read, or absent.
	revision uint64
	alarmAt  time.Time
	value    int
}

// String describes the operation in one line.
func (o *durableOp) String() string {
	what := fmt.Sprintf("read → %d", o.value)
	if o.isWrite {
		what = fmt.Sprintf("write %d at revision %d, alarm %v", o.written(), o.from, o.alarm)
	}
	return fmt.Sprintf("%s %s %s of %s on %s: %s: %s %s, revision %d, alarm %s",
		clockOf(o.call), clockOf(o.ret), o.caller.AppendPath(nil), o.caller.Instance, o.node, what, o.outcome, o.kind, o.revision, clockOf(o.alarmAt))
}

// clockOf returns a time of the bubble, which begins at midnight.
func clockOf(t time.Time) string { return t.UTC().Format("04:05.0000") }

// written is the value that a write gives its key.
func (o *durableOp) written() int {
	if o.deletes {
		return absent
	}
	return o.number
}

// status is the program's response after its last operation.
func (o *durableOp) status() int {
	switch {
	case o.outcome == outcomeOK:
		return http.StatusOK
	case o.kind == durablekeys.Moved:
		return http.StatusMisdirectedRequest
	}
	return http.StatusInternalServerError
}

// delivery is an alarm that a node has sent.
type delivery struct {
	key   string
	alarm uint64
	node  string
	// clusterTime is what the node took for the time.
	at, clusterTime time.Time
}

// String describes the delivery in one line.
func (d *delivery) String() string {
	return fmt.Sprintf("%s %s sends alarm %d of %s, at %s by its clock", clockOf(d.at), d.node, d.alarm, d.key, clockOf(d.clusterTime))
}

// keyHistory is all that has happened to one durable key.
type keyHistory struct {
	ops        []*durableOp
	deliveries []*delivery
	// handledAt is when a handler of each alarm last succeeded.
	handledAt map[uint64]time.Time
}

// durableHistory records the histories of all durable keys.
type durableHistory struct {
	mu    sync.Mutex
	byKey map[string]*keyHistory
	ops   int
	// isComplete says that every key was read after its last write, and no alarm was left to wait for.
	isComplete bool
}

// of returns the history of a key. The caller has the lock.
func (h *durableHistory) of(key string) *keyHistory {
	if h.byKey == nil {
		h.byKey = map[string]*keyHistory{}
	}
	if h.byKey[key] == nil {
		h.byKey[key] = &keyHistory{handledAt: map[uint64]time.Time{}}
	}
	return h.byKey[key]
}

func (h *durableHistory) begin(o *durableOp) {
	h.mu.Lock()
	defer h.mu.Unlock()

	h.ops++
	o.number, o.call = h.ops, time.Now()
	k := h.of(o.caller.Key)
	k.ops = append(k.ops, o)
}

func (h *durableHistory) addDelivery(d *delivery) {
	h.mu.Lock()
	defer h.mu.Unlock()
	k := h.of(d.key)
	k.deliveries = append(k.deliveries, d)
}

func (h *durableHistory) addSuccess(key string, alarm uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.of(key).handledAt[alarm] = time.Now()
}

func (h *durableHistory) complete() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.isComplete = true
}

func (d *durableLoad) read(ctx context.Context, host *machine, c durablekeys.Caller) *durableOp {
	o := &durableOp{caller: c, value: absent}
	state := d.do(ctx, host, o, func(ctx context.Context, s durablekeys.Storage) (durablekeys.State, error) {
		return s.Read(ctx, c, durablekeys.Query{})
	})
	if len(state.Values) == 0 {
		return o
	}

	first := string(state.Values[0].JSON)
	if len(state.Values) != len(valueNames) || string(state.Values[1].JSON) != first {
		d.w.violate(writesAreAtomic, "%s has %q at revision %d", c.Key, state.Values, state.Revision)
	}
	o.value, _ = strconv.Atoi(first) // no write has the number 0, so the checks see it
	return o
}

func (d *durableLoad) write(ctx context.Context, host *machine, c durablekeys.Caller, revision uint64, change keyChange) *durableOp {
	o := &durableOp{caller: c, isWrite: true, from: revision, keyChange: change}
	d.do(ctx, host, o, func(ctx context.Context, s durablekeys.Storage) (durablekeys.State, error) {
		request := durablekeys.Change{Revision: revision, Alarm: change.alarm}
		for _, name := range valueNames {
			v := durablekeys.Value{Name: name}
			if !change.deletes {
				v.JSON = []byte(itoa(o.number))
			}
			request.Values = append(request.Values, v)
		}
		return s.Write(ctx, c, request)
	})
	return o
}

// do sends an operation to the node of its instance, and records its outcome. The state is zero unless that is ok.
func (d *durableLoad) do(ctx context.Context, host *machine, o *durableOp, send func(context.Context, durablekeys.Storage) (durablekeys.State, error)) durablekeys.State {
	o.node = host.name
	s, epoch := host.store()
	if s == nil {
		o.outcome = outcomeNotApplied
		return durablekeys.State{}
	}

	timeout := opTimeout
	if oneIn(10) { // it may end while the write is on its way
		timeout = 3 * time.Millisecond
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	d.history.begin(o)
	state, err := send(ctx, d.plantInStorage(s.DurableKeys()))
	o.ret, o.kind = time.Now(), fsm.KindOf(err)

	switch {
	case !host.sameProcess(epoch): // a dead process does not respond
		o.outcome, o.kind = outcomeUnknown, ""
	case err == nil:
		o.outcome, o.revision, o.alarmAt = outcomeOK, state.Revision, state.Alarm
		return state
	case o.kind == fsm.UnknownOutcome || o.kind == fsm.Internal:
		o.outcome = outcomeUnknown
	case o.kind == fsm.StaleRevision:
		o.outcome = outcomeRefused
	default: // the storage promises that no other error follows a write that takes effect
		o.outcome = outcomeNotApplied
	}
	return durablekeys.State{}
}
