package sim

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/listledger"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

const (
	// maxCalls is how often a client sends a request that has an Idempotency-Key, until it gets a response.
	maxCalls = 4
	// callTimeout is after how long a client gives up one call.
	callTimeout = 12 * time.Second
	// maxBurst is how many requests a client sends to a key at once.
	maxBurst = 6
	// nothingIsLeft is the check that messages and alarms leave only entries that expire.
	nothingIsLeft = "nothing is left of messages"
)

// turnLoad is the load of turns. The nodes' own clients, runners, schedulers and stores serve it. The
// proxies and the program are simulated.
type turnLoad struct {
	*durableService
	history   turnHistory
	rounds    roundLoad
	operator  operator
	desks     desks
	ledger    ledgerLoad
	tasks     taskLoad
	listeners listenerLoad
	bookings  bookingLoad
	carts     cartLoad
	// replies is for a planted bug.
	replies sync.Map
}

func newTurnLoad(w *World) *turnLoad {
	t := &turnLoad{durableService: w.service}
	t.rounds.t = t
	t.operator.t = t
	t.desks.t = t
	t.ledger.t = t
	t.carts.t = t
	t.tasks.t, t.tasks.runs = t, map[string][]taskRun{}
	t.listeners.t, t.listeners.program.t = t, t
	t.bookings = bookingLoad{t, listledger.New(w.violate)}
	w.customize = func(m *machine, _ *config.Config, env *node.Environment) {
		_, epoch := m.process()
		proxy := turnProxy{t, keyRouter{m, epoch}}
		env.TurnSender, env.AlarmSender = proxy, proxy
		env.WrapTurnCluster = t.ledger.plantInCluster
		env.InternalPorts = openPorts{m}
		env.WrapTurnStore = func(s turns.Store) turns.Store {
			return t.plantInStore(t.plantInTasks(flakyStore{t.plantInListeners(t.desks.plant(t.plantInIndex(t.carts.plant(s)))), t}))
		}
	}
	return t
}

// run returns when the load is over. Requests may still be under way then.
func (t *turnLoad) run(ctx context.Context) {
	if t.hasOperator() {
		t.requests.Go(func() { t.operator.run(ctx) })
	}
	t.requests.Go(func() { t.rounds.run(ctx) })
	t.requests.Go(func() { t.desks.run(ctx) })
	t.requests.Go(func() { t.ledger.run(ctx) })
	t.requests.Go(func() { t.carts.run(ctx) })
	if t.hasTasks() {
		t.requests.Go(func() { t.tasks.run(ctx) })
	}
	if t.hasListeners() {
		t.requests.Go(func() { t.listeners.run(ctx) })
	}
	if t.hasBookings() {
		t.requests.Go(func() { t.bookings.run(ctx) })
	}
	t.operate(ctx, t.sendRequests)
}

// sendRequests waits for no response. The turns of a burst share their commits.
func (t *turnLoad) sendRequests(ctx context.Context) {
	c := &loadClient{w: t.w, rng: t.w.newRand(7000)}
	for pause(ctx, between(c.rng, time.Millisecond, 160*time.Millisecond)) == nil {
		key, entry, count := lotName(t.drawLot(c.rng)), c.node(), 1
		if c.rng.IntN(5) == 0 {
			count += c.rng.IntN(maxBurst)
		}

		for range count {
			c.seq++
			q := &turnRequest{number: c.seq, key: key, onlyReads: c.rng.IntN(4) == 0}
			q.isRepeatable = !q.onlyReads && c.rng.IntN(2) == 0
			t.requests.Go(func() { t.request(q, entry) })
		}
	}
}

// request sends a request. One with an Idempotency-Key is repeated through any node: after an error, sometimes before its
// response, and sometimes after it.
func (t *turnLoad) request(q *turnRequest, entry *machine) {
	if q.isRepeatable && oneIn(8) {
		t.requests.Go(func() { t.call(&turnCall{turnRequest: q}, t.anyMachine()) })
	}

	hasReceipt := func(r *turnRun) bool { return r != nil && r.status < http.StatusInternalServerError }
	response := t.call(&turnCall{turnRequest: q}, entry)
	if !q.isRepeatable {
		return
	}
	for calls := 1; calls < maxCalls && !hasReceipt(response); calls++ {
		time.Sleep(rand.N(time.Second))
		response = t.call(&turnCall{turnRequest: q}, t.anyMachine())
	}

	if hasReceipt(response) && oneIn(3) {
		time.Sleep(rand.N(longestStall))
		t.call(&turnCall{turnRequest: q, isAltered: oneIn(4)}, t.anyMachine())
	}
}

// anyMachine returns one whose process runs, or nil.
func (t *turnLoad) anyMachine() *machine {
	live := t.w.liveMachines()
	if len(live) == 0 {
		return nil
	}
	return live[rand.IntN(len(live))]
}

// turnTaker returns that of the running node, or nil, and the epoch of its process.
func (m *machine) turnTaker() (durablekeys.TurnTaker, int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.serves() {
		return nil, m.epoch
	}
	return m.proc.DurableKeys().Turns(), m.epoch
}

// call sends a request through a node, and records the outcome. It returns the run whose response it has got, or nil.
func (t *turnLoad) call(c *turnCall, entry *machine) *turnRun {
	if entry == nil {
		return nil
	}
	taker, epoch := entry.turnTaker()
	if taker == nil {
		return nil
	}

	ctx, cancel := context.WithTimeout(context.Background(), t.drawTimeout())
	defer cancel()

	c.node, c.call = entry.name, time.Now()
	t.history.addCall(c)
	head, body := c.encode()
	response, err := taker.TakeTurn(ctx, durableGroup, c.key, head, body, nil)
	c.ret, c.kind = time.Now(), fsm.KindOf(err)

	switch {
	case !entry.sameProcess(epoch): // a dead process does not respond
		c.kind = fsm.UnknownOutcome
	case err == nil:
		c.response = t.readResponse(c, response)
	}
	return c.response
}

// drawTimeout returns how long a call may take. Some end while their turn is on its way, as when their node stops.
func (t *turnLoad) drawTimeout() time.Duration {
	if t.failsOneIn(20) {
		return rand.N(10 * time.Millisecond)
	}
	return callTimeout
}

// encode returns the request in HTTP/1.1. A repeat may differ in a header, so the number of the call is one.
func (c *turnCall) encode() (head, body []byte) {
	if c.onlyReads {
		return fmt.Appendf(nil, "GET /%s HTTP/1.1\r\nX-Call: %d\r\n\r\n", c.key, c.number), nil
	}

	head = fmt.Appendf(nil, "POST /%s HTTP/1.1\r\nX-Call: %d\r\n", c.key, c.number)
	if c.isRepeatable {
		head = fmt.Appendf(head, "Idempotency-Key: %d\r\n", c.turnRequest.number)
	}
	return append(head, "\r\n"...), fmt.Appendf(nil, "altered=%t", c.isAltered)
}

// readResponse returns the run that has made a response.
func (t *turnLoad) readResponse(c *turnCall, text []byte) *turnRun {
	var number int
	response, err := http.ReadResponse(bufio.NewReader(bytes.NewReader(text)), nil)
	if err == nil {
		err = json.NewDecoder(response.Body).Decode(&number)
		_ = response.Body.Close() // it is in memory
	}

	r := t.history.run(number)
	if err != nil || r == nil || r.status != response.StatusCode {
		t.w.violate(turnsAreWellFormed, "no run has made the response to %s: %q", c, text)
		return nil
	}
	return r
}

// finish waits for the last requests, messages and alarms. Then it reads of each key which runs have taken effect.
func (t *turnLoad) finish(ctx context.Context) {
	t.requests.Wait()
	limit, cancel := context.WithTimeout(ctx, alarmsEndWithin)
	defer cancel()

	_ = pause(limit, 2*longestStall) // for the turns whose clients have given up
	if t.hasBookings() {
		t.bookings.audit(ctx)
	}

	left := t.leftOvers(ctx)
	for len(left) > 0 && pause(limit, time.Second) == nil {
		left = t.leftOvers(ctx)
	}
	if len(left) > 0 {
		t.w.violate(nothingIsLeft, "%s after the cluster has converged, %d entries never expire, among them %q", alarmsEndWithin, len(left), left[:min(len(left), 5)])
	}

	t.rounds.check(ctx)
	t.desks.readLast()
	t.ledger.check(ctx)
	t.tasks.check()
	if t.hasListeners() {
		t.listeners.check(ctx)
	}

	lastReads := map[string]*turnRun{}
	for _, key := range t.history.keys() {
		lastReads[key] = t.readLast(key)
		if lastReads[key] == nil {
			t.w.violate("keys are served", "%s cannot be read", key)
			return
		}
	}
	t.history.lastReads = lastReads
}

func (t *turnLoad) readLast(key string) *turnRun {
	q := &turnRequest{key: key, onlyReads: true, isLast: true}
	for range maxCalls {
		if r := t.call(&turnCall{turnRequest: q}, t.anyMachine()); r != nil {
			return r
		}
		time.Sleep(time.Second)
	}
	return nil
}

// leftOvers returns the stored entries that do not expire, other than the heads, values and floors of keys, and receipt clocks.
// They are outboxes, pairs, messages, receipts, alarms, tasks, listeners, or entries of indexes.
func (t *turnLoad) leftOvers(ctx context.Context) (names []string) {
	note := func(page []*store.Entry) error {
		for _, e := range page {
			if kind, _, _ := strings.Cut(e.Key, "{"); e.At == 0 && kind != "k" && kind != "v" && kind != "f" && kind != "y" {
				names = append(names, e.Key)
			}
		}
		return nil
	}

	err := t.w.retry(ctx, func(ctx context.Context, s *store.Store) error {
		names = nil
		k, err := s.Keyspace(ctx, durableData)
		for shard := 0; err == nil && shard < k.Shards; shard++ {
			err = s.ReadShard(ctx, k, shard, "", note)
		}
		return err
	})
	if err != nil {
		t.w.violate("keys are served", "their shards cannot be read: %v", err)
	}
	return names
}

// flakyStore fails now and then in the ways that a change of the leader may cause. Real changes hit few turns, so this makes
// many more of them depend on their receipts.
type flakyStore struct {
	turns.Store
	t *turnLoad
}

// Apply implements [turns.Store].
func (s flakyStore) Apply(ctx context.Context, step *turns.Step) (turns.Pending, error) {
	if s.t.failsOneIn(50) {
		return nil, fsm.Errorf(durablekeys.NotLeader, "", "", "the simulation has refused the step")
	}

	pending, err := s.Store.Apply(ctx, step)
	if pending == nil || !s.t.failsOneIn(25) {
		return pending, err
	}
	return waitingWith(pending, func(ctx context.Context) error {
		_ = pending.Wait(ctx) // whatever the outcome is, the caller does not learn it
		return fsm.Errorf(fsm.UnknownOutcome, "", "", "the simulation has hidden the outcome")
	}), err
}

// waitingWith returns a pending step that has another Wait.
func waitingWith(p turns.Pending, wait func(context.Context) error) turns.Pending {
	return changedPending{p, wait}
}

type changedPending struct {
	turns.Pending
	wait func(context.Context) error
}

// Wait implements [turns.Pending].
func (p changedPending) Wait(ctx context.Context) error { return p.wait(ctx) }
