package sim

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
)

// The checks of tasks.
const (
	tasksAreCommitted = "only committed tasks begin"
	tasksHaveOneID    = "a task has one ID"
	oneResultEach     = "a task has exactly one result"
	resultsAreEarned  = "a result comes from its task"
)

const (
	orderPrefix = "order-"
	// requestsPerOrder is how many requests start and cancel tasks in one key.
	requestsPerOrder = 8
	taskAttempts     = 3
)

// taskLoad has orders start and cancel tasks, beside the load of turns and under its faults.
type taskLoad struct {
	t *turnLoad

	mu     sync.Mutex
	orders []string
	// runs has the runs of each task by its body, which is random in each run of the turn that starts it.
	runs map[string][]taskRun
}

// taskRun is one run of a task, with the result or the error that it has replied; "" for a failure.
type taskRun struct{ key, id, reply string }

// order is the state of such a key. It has the bodies of its tasks.
type order struct {
	Started []string `json:"started"`
	// Cancelled has the tasks that were started before a cancellation.
	Cancelled []string      `json:"cancelled"`
	Results   []orderResult `json:"results"`
}

type orderResult struct{ Body, Task, Result, Error string }

func isOrder(key string) bool { return strings.HasPrefix(key, orderPrefix) }

// run returns when the load is over. Requests may still be under way then.
func (l *taskLoad) run(ctx context.Context) {
	rng := l.t.w.newRand(7006)
	for n := 0; pause(ctx, between(rng, time.Millisecond, 300*time.Millisecond)) == nil; n++ {
		key := orderPrefix + itoa(n/requestsPerOrder)
		if n%requestsPerOrder == 0 {
			l.mu.Lock()
			l.orders = append(l.orders, key)
			l.mu.Unlock()
		}
		l.t.requests.Go(func() { l.ask(http.MethodPost, key) })
	}
}

// ask sends a request through any node, and returns the order in its response, or nil.
func (l *taskLoad) ask(method, key string) *order {
	entry := l.t.anyMachine()
	if entry == nil {
		return nil
	}
	taker, _ := entry.turnTaker()
	if taker == nil {
		return nil
	}

	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	text, err := taker.TakeTurn(ctx, durableGroup, key, fmt.Appendf(nil, "%s /%s HTTP/1.1\r\n\r\n", method, key), nil, nil)
	if err != nil {
		return nil
	}

	var o order
	response, err := http.ReadResponse(bufio.NewReader(bytes.NewReader(text)), nil)
	if err == nil {
		err = json.NewDecoder(response.Body).Decode(&o)
		_ = response.Body.Close() // it is in memory
	}
	if err != nil {
		return nil
	}
	return &o
}

// handle is the program of orders.
func (l *taskLoad) handle(_ string, text []byte) (*turnRun, []byte, error) {
	var turn struct {
		orderResult
		ID, Key, Kind, Method string
		Values                order
	}
	if err := json.Unmarshal(text, &turn); err != nil {
		return nil, nil, err
	}

	o := &turn.Values
	reply := map[string]any{"values": o, "body": o}
	switch {
	case turn.Kind == durablekeys.KindTask:
		reply = l.runTask(turn.Key, turn.ID, turn.Body)
	case turn.Kind == durablekeys.KindResult:
		o.Results = append(o.Results, turn.orderResult)
	case turn.Method == http.MethodGet:
		delete(reply, "values")
	case oneIn(6):
		o.Cancelled, reply["cancel"] = slices.Clone(o.Started), []string{"charge"}
	default:
		body := fmt.Sprintf("%x", rand.Uint64())
		o.Started = append(o.Started, body)
		reply["tasks"] = []any{map[string]any{"name": "charge", "body": body, "attempts": taskAttempts}}
	}

	text, err := json.Marshal(reply)
	return &turnRun{}, text, err
}

// runTask is sometimes slow, fails or gives up.
func (l *taskLoad) runTask(key, id, body string) map[string]any {
	r := taskRun{key: key, id: id, reply: fmt.Sprintf("%x", rand.Uint64())}
	reply := map[string]any{"result": r.reply}
	switch {
	case l.t.failsOneIn(3):
		r.reply, reply = "", map[string]any{"status": http.StatusInternalServerError}
		if oneIn(4) {
			reply = map[string]any{"retryAfter": 1.5, "error": "rate limited"}
		}
	case oneIn(10):
		reply = map[string]any{"error": r.reply}
	}

	l.mu.Lock()
	l.runs[body] = append(l.runs[body], r)
	l.mu.Unlock()

	if l.t.failsOneIn(10) {
		time.Sleep(rand.N(2 * time.Second))
	}
	return reply
}

// check compares each order's last state with the runs of tasks. No task may be left.
func (l *taskLoad) check() {
	l.mu.Lock()
	keys := l.orders
	l.mu.Unlock()

	v, isCommitted := firstViolations{}, map[string]bool{}
	for _, key := range keys {
		o := l.ask(http.MethodGet, key)
		for n := 0; o == nil && n < maxCalls; n++ {
			time.Sleep(time.Second)
			o = l.ask(http.MethodGet, key)
		}
		if o == nil {
			l.t.w.violate("keys are served", "%s cannot be read", key)
			return
		}

		for _, body := range o.Started {
			isCommitted[body] = true
			l.checkTask(v, o, body)
		}
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	for body, runs := range l.runs {
		if !isCommitted[body] {
			v.violate(tasksAreCommitted, "the turn that started %+v has had no effect", runs[0])
		}
	}
	for check, text := range v {
		l.t.w.violate(check, "%s", strings.TrimPrefix(text, check+": "))
	}
}

func (l *taskLoad) checkTask(v firstViolations, o *order, body string) {
	l.mu.Lock()
	defer l.mu.Unlock()

	results := slices.DeleteFunc(slices.Clone(o.Results), func(r orderResult) bool { return r.Body != body })
	if len(results) != 1 {
		v.violate(oneResultEach, "task %s has the results %+v", body, results)
		return
	}

	r, runs := results[0], l.runs[body]
	if slices.ContainsFunc(runs, func(run taskRun) bool { return run.id != r.Task }) {
		v.violate(tasksHaveOneID, "%+v has had the runs %+v", r, runs)
	}

	switch {
	case slices.ContainsFunc(runs, func(run taskRun) bool { return run.reply == r.Result+r.Error }):
	case r.Error == "cancelled" && slices.Contains(o.Cancelled, body):
	case strings.HasPrefix(r.Error, "its last attempt has failed") && len(runs) >= taskAttempts:
	default:
		v.violate(resultsAreEarned, "%+v has had the runs %+v", r, runs)
	}
	l.t.w.countResult()
}

func (w *World) countResult() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stats.Turns.Results++
}
