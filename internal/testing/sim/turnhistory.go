package sim

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// turnRequest is what a client asks of a key. With an Idempotency-Key, it may be sent several times.
type turnRequest struct {
	number    int
	key       string
	onlyReads bool
	// isRepeatable says that it has an Idempotency-Key.
	isRepeatable bool
	// isLast marks the read at the end of the run.
	isLast bool
}

// turnCall is one sending of a request, and its outcome.
type turnCall struct {
	*turnRequest
	number int
	node   string
	// isAltered says that the call has the Idempotency-Key of a request that has had its response, but another body.
	isAltered bool

	call, ret time.Time
	// response is the run whose response the client has got. If it is nil, kind is that of the error.
	response *turnRun
	kind     fsm.Kind
}

func (c *turnCall) isUnknown() bool { return c.kind == fsm.UnknownOutcome }

// String describes the call in one line.
func (c *turnCall) String() string {
	what := "POST"
	switch {
	case c.onlyReads:
		what = "GET"
	case c.isAltered:
		what = "POST with a used Idempotency-Key"
	case c.isRepeatable:
		what = "POST with an Idempotency-Key"
	}

	result := string(c.kind)
	if c.response != nil {
		result = fmt.Sprintf("%d of run %d", c.response.status, c.response.number)
	}
	return fmt.Sprintf("%s %s call %d of request %d for %s on %s: %s: %s", clockOf(c.call), clockOf(c.ret), c.number, c.turnRequest.number, c.key, c.node, what, result)
}

// wakeUp is when a message or an alarm is due: at a time or, if that is zero, after a delay.
type wakeUp struct {
	at    time.Time
	delay time.Duration
}

// after returns the due time if the turn was committed at a time.
func (w wakeUp) after(commit time.Time) time.Time {
	if w.at.After(commit) {
		return w.at
	}
	return commit.Add(w.delay)
}

// turnMessage is a message in the reply of a run.
type turnMessage struct {
	sender *turnRun
	index  int // in the reply
	to     string
	due    wakeUp
}

// String describes the message.
func (m *turnMessage) String() string {
	return fmt.Sprintf("message %d of run %d from %s to %s, due at %s", m.index, m.sender.number, m.sender.key, m.to, clockOf(m.due.after(m.sender.at)))
}

// turnRun is one run of the program: what it has got, and what it has replied. A run that writes makes its number the key's
// value "last", and adds it to the folder "runs/". So the state names the runs that it rests on.
type turnRun struct {
	number        int
	id, key, node string
	// at is the simulation's time, and clusterTime that in the turn.
	at, clusterTime time.Time
	// The cause is a call or a message. With neither, it is the alarm.
	call    *turnCall
	message *turnMessage

	// saw is the run that has written the state; nil for an empty key. sawAlarm is zero for none.
	saw      *turnRun
	sawAlarm time.Time
	// folder has the sorted numbers in "runs/", and is nil if the turn has not carried them.
	folder []int

	// status is 0 for a reply that only asks for the folder.
	status       int
	writes       bool
	alarm        *wakeUp
	cancelsAlarm bool
	sent         []*turnMessage
	// isAccepted says that the reply has reached the node.
	isAccepted bool
}

func (r *turnRun) isAlarm() bool { return r.call == nil && r.message == nil }

// mayCommit reports whether the reply is one that Paceline should commit.
func (r *turnRun) mayCommit() bool {
	switch {
	case !r.isAccepted || r.status == 0:
		return false
	case r.call == nil:
		return r.status == http.StatusOK
	}
	return !r.call.onlyReads && r.status < http.StatusInternalServerError
}

// alarmSetter returns the run whose alarm the key has after this one's effects; nil for none. r may be nil, for an empty key.
func (r *turnRun) alarmSetter() *turnRun {
	for ; r != nil; r = r.saw {
		if r.alarm != nil {
			return r
		}
		if r.cancelsAlarm || r.isAlarm() {
			return nil
		}
	}
	return nil
}

// lineage returns the runs that have led to the state after this one, oldest first. r may be nil, for an empty key.
func (r *turnRun) lineage() (runs []*turnRun) {
	for ; r != nil; r = r.saw {
		runs = append(runs, r)
	}
	slices.Reverse(runs)
	return runs
}

// String describes the run in one line.
func (r *turnRun) String() string {
	if r == nil {
		return "no run"
	}

	cause := "the alarm"
	switch {
	case r.call != nil:
		cause = fmt.Sprintf("call %d", r.call.number)
	case r.message != nil:
		cause = r.message.String()
	}

	saw, alarm := 0, "unchanged"
	if r.saw != nil {
		saw = r.saw.number
	}
	switch {
	case r.alarm != nil:
		alarm = clockOf(r.alarm.after(r.at))
	case r.cancelsAlarm:
		alarm = "cancelled"
	}
	return fmt.Sprintf("%s run %d of %s on %s, ID %.8s, for %s, after run %d with alarm %s: status %d, accepted %t, writes %t, alarm %s, %d messages",
		clockOf(r.at), r.number, r.key, r.node, r.id, cause, saw, clockOf(r.sawAlarm), r.status, r.isAccepted, r.writes, alarm, len(r.sent))
}

// turnHistory records all calls and runs. Their numbers begin at 1.
type turnHistory struct {
	mu    sync.Mutex
	calls []*turnCall
	runs  []*turnRun
	// lastReads has the run of each key's last read. It is nil unless all keys were read.
	lastReads map[string]*turnRun
	// orders are the deferred requests, which have keys of their own.
	orders []*deskOrder
}

func (h *turnHistory) addCall(c *turnCall) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.calls = append(h.calls, c)
	c.number = len(h.calls)
}

func (h *turnHistory) addRun(r *turnRun) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.runs = append(h.runs, r)
	r.number = len(h.runs)
}

// call returns nil for an unknown number, as run does.
func (h *turnHistory) call(number int) *turnCall {
	h.mu.Lock()
	defer h.mu.Unlock()
	return numbered(h.calls, number)
}

func (h *turnHistory) run(number int) *turnRun {
	h.mu.Lock()
	defer h.mu.Unlock()
	return numbered(h.runs, number)
}

func numbered[T any](list []*T, number int) *T {
	if number < 1 || number > len(list) {
		return nil
	}
	return list[number-1]
}

// keys returns those that a call or a run has named.
func (h *turnHistory) keys() []string {
	h.mu.Lock()
	defer h.mu.Unlock()

	keys := map[string]bool{}
	for _, c := range h.calls {
		keys[c.key] = true
	}
	for _, r := range h.runs {
		keys[r.key] = true
	}
	return slices.Sorted(maps.Keys(keys))
}

// lines describes the history for a dump, in the order of time.
func (h *turnHistory) lines() (lines []string) {
	for _, c := range h.calls {
		lines = append(lines, c.String())
	}
	for _, r := range h.runs {
		lines = append(lines, r.String())
	}
	slices.Sort(lines)
	return lines
}
