package sim

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/repair"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
)

const (
	// repairsFitModel is the check that each repair takes effect once, or is refused, as [ticketState] says.
	repairsFitModel = "a repair has exactly its effect"

	// ticketSteps is how many requests and repairs a ticket gets.
	ticketSteps = 12
	// A step is tried for stepPatience, and a repair is repeated until it is repeatWithin old. Together they are below [durablekeys.RepairTTL].
	stepPatience = 3 * time.Minute
	repeatWithin = time.Minute
	// lateCopiesEnd is after how long no copy of a repair can begin any more.
	lateCopiesEnd = 40 * time.Second
)

var repairActions = [...]durablekeys.Action{
	durablekeys.Set, durablekeys.Delete, durablekeys.RingAlarm, durablekeys.CancelAlarm, durablekeys.RetryMessages, durablekeys.DiscardMessages,
}

// operator repairs tickets through the nodes' own repairers, beside the load of turns and under its faults.
type operator struct {
	t *turnLoad
	// fixedMessages has the IDs of the messages that their receivers accept.
	fixedMessages sync.Map
}

// run begins a ticket now and then, until ctx ends. Tickets may still be under way then.
func (o *operator) run(ctx context.Context) {
	rng := o.t.w.newRand(7005)
	for n := 0; pause(ctx, between(rng, 200*time.Millisecond, 2*time.Second)) == nil; n++ {
		k := &ticket{operator: o, key: ticketPrefix + itoa(n), rng: rand.New(rand.NewPCG(rng.Uint64(), 0))}
		o.t.requests.Go(func() {
			if err := k.run(); err != nil {
				o.t.w.violate(repairsFitModel, "%s after %v: %v", k.key, k.steps, err)
			}
		})
	}
}

// ticket takes one key through steps, and compares it with the model after each.
type ticket struct {
	*operator
	key   string
	rng   *rand.Rand
	state ticketState
	steps []string
	// done has the repairs that have taken effect.
	done []doneRepair
}

type doneRepair struct {
	durablekeys.Repair
	began time.Time
}

// run leaves neither an alarm nor a message.
func (k *ticket) run() error {
	for len(k.steps) < ticketSteps && !k.t.isOver.Load() {
		if err := k.randomStep(); err != nil {
			return err
		}
	}

	if k.state.HasAlarm {
		if err := k.repairStep(durablekeys.CancelAlarm); err != nil {
			return err
		}
	}
	return k.repairStep(durablekeys.RetryMessages)
}

func (k *ticket) randomStep() error {
	switch n := k.rng.IntN(8); {
	case n < 3:
		q := []ticketRequest{addOne, setFarAlarm, sendFailing}[n]
		k.steps = append(k.steps, string(q))
		if err := k.request(q); err != nil {
			return err
		}
		return k.expect(false, k.state.afterRequest(q))
	case n == 3 && len(k.done) > 0:
		return k.repeatStep(k.done[k.rng.IntN(len(k.done))])
	}
	return k.repairStep(repairActions[k.rng.IntN(len(repairActions))])
}

// repairStep makes a repair. Half of them race with a request, which may come first or second.
func (k *ticket) repairStep(action durablekeys.Action) error {
	k.steps = append(k.steps, string(action))
	count := 100 * len(k.steps)
	r := durablekeys.Repair{Key: k.key, Action: action, ID: itoa(len(k.steps))}
	if action == durablekeys.Set {
		r.Values = []durablekeys.Value{{Name: "count", JSON: []byte(itoa(count))}}
	}
	if action == durablekeys.RetryMessages {
		if err := k.fixMessages(); err != nil {
			return err
		}
	}

	next, refusal := k.state.afterRepair(action, count)
	allowed := []ticketState{next}
	var race sync.WaitGroup
	var raceErr error
	if k.rng.IntN(2) == 0 {
		requestFirst, _ := k.state.afterRequest(addOne).afterRepair(action, count)
		allowed = []ticketState{requestFirst, next.afterRequest(addOne)}
		race.Go(func() { raceErr = k.request(addOne) })
	}

	began := time.Now()
	result, err := k.repair(r, refusal)
	race.Wait()
	switch {
	case err != nil || raceErr != nil:
		return errors.Join(err, raceErr)
	case fsm.KindOf(result.Err) != refusal:
		return fmt.Errorf("the repair was not refused as %s", refusal)
	case action == durablekeys.DiscardMessages && result.Messages != k.state.Waiting:
		return fmt.Errorf("%d of %d messages were discarded", result.Messages, k.state.Waiting)
	case refusal == "":
		k.done = append(k.done, doneRepair{r, began})
	}

	k.t.w.countRepair(action, next != k.state)
	return k.expect(action == durablekeys.RingAlarm || action == durablekeys.RetryMessages, allowed...)
}

// repeatStep sends an earlier repair again, as a late copy does. It must change nothing.
func (k *ticket) repeatStep(earlier doneRepair) error {
	k.steps = append(k.steps, "repeat of step "+earlier.ID)
	if time.Since(earlier.began) > repeatWithin {
		return nil
	}

	if _, err := k.repair(earlier.Repair, ""); err != nil {
		return err
	}
	return k.expect(false, k.state)
}

// expect reads the ticket, and continues with its state if that is allowed. With awaitsDelivery, it reads until it is.
func (k *ticket) expect(awaitsDelivery bool, allowed ...ticketState) (wrong error) {
	err := k.retry(func(ctx context.Context, m *machine) error {
		seen, err := k.observe(ctx, m)
		if err != nil {
			return err
		}

		k.state, wrong = seen, nil
		if !slices.Contains(allowed, seen) {
			wrong = fmt.Errorf("it has %+v, and not one of %+v", seen, allowed)
		}
		if awaitsDelivery {
			return wrong
		}
		return nil
	})
	if err != nil {
		return err
	}
	return wrong
}

func (k *ticket) observe(ctx context.Context, m *machine) (s ticketState, err error) {
	var receiver ticketState
	waiting, listErr := k.messages(ctx, m)
	ownErr := m.askTicket(ctx, k.key, "GET "+string(readTicket)+" HTTP/1.1\r\n\r\n", &s)
	receiverErr := m.askTicket(ctx, k.key+receiverSuffix, "GET "+string(readTicket)+" HTTP/1.1\r\n\r\n", &receiver)

	s.Waiting, s.Received = len(waiting), receiver.Count
	return s, errors.Join(listErr, ownErr, receiverErr)
}

// request sends the request of the current step until it has taken effect.
func (k *ticket) request(q ticketRequest) error {
	head := fmt.Sprintf("POST %s HTTP/1.1\r\nIdempotency-Key: %d\r\n\r\n", q, len(k.steps))
	return k.retry(func(ctx context.Context, m *machine) error { return m.askTicket(ctx, k.key, head, nil) })
}

// repair sends a repair until it succeeds, or is refused with a kind. A copy with an unknown outcome leaves no receipt if
// it is refused, so the next step must wait for it.
func (k *ticket) repair(r durablekeys.Repair, refusal fsm.Kind) (result durablekeys.Repaired, err error) {
	attempts := 0
	err = k.retry(func(ctx context.Context, m *machine) error {
		repairer, data, err := k.repairerOn(m)
		if err != nil {
			return err
		}

		attempts++
		result = repairer.Repair(ctx, data, []durablekeys.Repair{r})[0]
		if fsm.KindOf(result.Err) == refusal {
			return nil
		}
		return result.Err
	})

	if refusal != "" && attempts > 1 {
		time.Sleep(lateCopiesEnd)
	}
	return result, err
}

// fixMessages makes the receiver accept the waiting messages.
func (k *ticket) fixMessages() error {
	return k.retry(func(ctx context.Context, m *machine) error {
		waiting, err := k.messages(ctx, m)
		for _, w := range waiting {
			k.fixedMessages.Store(w.ID, true)
		}
		return err
	})
}

func (k *ticket) messages(ctx context.Context, m *machine) ([]durablekeys.Waiting, error) {
	repairer, data, err := k.repairerOn(m)
	if err != nil {
		return nil, err
	}

	waiting, _, err := repairer.Messages(ctx, data, k.key, "", ticketSteps)
	return waiting, err
}

// retry tries a step through random nodes until it succeeds, and otherwise returns its last error.
func (o *operator) retry(try func(context.Context, *machine) error) (err error) {
	for began := time.Now(); time.Since(began) < stepPatience; time.Sleep(rand.N(time.Second)) {
		m := o.t.anyMachine()
		if m == nil {
			err = errCrashed
			continue
		}

		timeout := callTimeout
		if o.t.failsOneIn(10) { // it may end while the step is on its way
			timeout = rand.N(10 * time.Millisecond)
		}
		_, epoch := m.process()
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		err = try(ctx, m)
		cancel()

		if !m.sameProcess(epoch) { // a dead process does not respond
			err = errCrashed
		}
		if err == nil {
			return nil
		}
	}
	return err
}

// repairerOn returns the repairer of a running node, and the keyspace of the durable keys as that node knows it.
func (o *operator) repairerOn(m *machine) (repair.Repairer, *fsm.Keyspace, error) {
	c, _ := m.process()
	s, _ := m.store()
	data, exists := m.stateOrEmpty().DurableData(durableGroup)
	if c == nil || s == nil || !exists {
		return repair.Repairer{}, nil, errCrashed
	}
	return repair.Repairer{Cluster: c, Store: repairStore{s.Repairs(), o.t}, Releaser: turns.Releaser{Cluster: c, Caller: s.Turns()}}, data, nil
}

// askTicket sends a request through the node, and decodes the response's body unless state is nil.
func (m *machine) askTicket(ctx context.Context, key, head string, state *ticketState) error {
	taker, _ := m.turnTaker()
	if taker == nil {
		return errCrashed
	}
	text, err := taker.TakeTurn(ctx, durableGroup, key, []byte(head), nil, nil)
	if err != nil {
		return err
	}

	response, err := http.ReadResponse(bufio.NewReader(bytes.NewReader(text)), nil)
	if err != nil {
		return err
	}
	defer response.Body.Close() //nolint:errcheck // it is in memory

	switch {
	case response.StatusCode >= http.StatusMultipleChoices:
		return fmt.Errorf("the response is %q", text)
	case state == nil:
		return nil
	}
	return json.NewDecoder(response.Body).Decode(state)
}

// countRepair counts a repair that has changed its ticket.
func (w *World) countRepair(action durablekeys.Action, hasChanged bool) {
	if !hasChanged {
		return
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	w.stats.Turns.Repairs[slices.Index(repairActions[:], action)]++
}
