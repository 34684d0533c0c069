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
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

// The checks of late responses.
const (
	lateIsCommitted    = "a late response comes from a committed turn"
	lateIsFirst        = "a deferred request has one response"
	lateErrorsAreRight = "a deferred request's error is true"
)

const deskPrefix = "desk-"

func isDesk(key string) bool { return strings.HasPrefix(key, deskPrefix) }

// responders are the kinds of turn that give late responses.
var responders = [...]string{"request", durablekeys.KindMessage, durablekeys.KindAlarm}

// desks are keys that defer each request, and respond in any later turn. They run beside the load of turns, under its faults.
type desks struct {
	t *turnLoad
	// runs numbers the program's runs.
	runs atomic.Int64
}

// deskOrder is a request to a desk.
type deskOrder struct {
	number       int
	key          string
	isRepeatable bool
	// responses and errors are those of its calls.
	responses []lateResponse
	errors    []fsm.Kind
	// desk is its key's state at the end.
	desk *deskState
}

// lateResponse is the body of a response. No two are equal.
type lateResponse struct {
	Order, Run, Status int
	Kind               string
}

// deskState is the value "desk". It records what the committed turns have done, in order.
type deskState struct {
	Deferred []int
	Open     []openOrder
	Given    []lateResponse
}

type openOrder struct {
	Order int
	ID    string
}

// run sends orders until ctx ends. They may still be under way then.
func (d *desks) run(ctx context.Context) {
	if !d.isWanted() {
		return
	}

	longestPause := 200 * time.Millisecond
	if d.t.w.opt.Bug == BugEarlyLateResponse { // it needs a response in the moment in which its leader is lost
		longestPause /= 4
	}

	rng := d.t.w.newRand(7006)
	for n := 1; pause(ctx, between(rng, time.Millisecond, longestPause)) == nil; n++ {
		o := &deskOrder{number: n, key: deskPrefix + itoa(d.t.drawLot(rng)), isRepeatable: rng.IntN(2) == 0}
		d.t.history.orders = append(d.t.history.orders, o) // nobody reads them before the requests have ended
		d.t.requests.Go(func() { d.send(o) })
	}
}

// send repeats an order with an Idempotency-Key after an error, and sometimes after its response.
func (d *desks) send(o *deskOrder) {
	head := fmt.Sprintf("POST /%s HTTP/1.1\r\nContent-Type: application/json\r\n", o.key)
	if o.isRepeatable {
		head += fmt.Sprintf("Idempotency-Key: %d\r\n", o.number)
	}

	for range maxCalls {
		var got lateResponse
		status, kind := d.call(o.key, head, itoa(o.number), &got)
		if kind == "" {
			got.Status = status
			o.responses = append(o.responses, got)
		} else {
			o.errors = append(o.errors, kind)
		}

		if !o.isRepeatable || (kind == "" && oneIn(2)) {
			return
		}
		time.Sleep(rand.N(time.Second))
	}
}

// call sends a request through any node, and decodes the body of its response. The kind is that of its error.
func (d *desks) call(key, head, body string, into any) (status int, _ fsm.Kind) {
	entry := d.t.anyMachine()
	if entry == nil {
		return 0, fsm.Unavailable
	}
	taker, epoch := entry.turnTaker()
	if taker == nil {
		return 0, fsm.Unavailable
	}

	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	text, err := taker.TakeTurn(ctx, durableGroup, key, []byte(head+"\r\n"), []byte(body), nil)
	switch {
	case !entry.sameProcess(epoch): // a dead process does not respond
		return 0, fsm.UnknownOutcome
	case err != nil:
		return 0, fsm.KindOf(err)
	}

	response, err := http.ReadResponse(bufio.NewReader(bytes.NewReader(text)), nil)
	if err == nil {
		err = json.NewDecoder(response.Body).Decode(into)
		_ = response.Body.Close() // it is in memory
	}
	if err != nil {
		d.t.w.violate(turnsAreWellFormed, "%s has responded with %q", key, text)
		return 0, fsm.UnknownOutcome
	}
	return response.StatusCode, ""
}

// handle is the program of a desk.
func (d *desks) handle(_ string, text []byte) (*turnRun, []byte, error) {
	var turn struct {
		ID, Key, Kind, Method string
		Body                  int
		Values                struct{ Desk deskState }
	}
	if err := json.Unmarshal(text, &turn); err != nil {
		return nil, nil, err
	}

	s := &turn.Values.Desk
	reply := map[string]any{"body": s}
	if turn.Method != http.MethodGet {
		isRequest := turn.Kind == responders[0]
		if isRequest {
			s.Deferred = append(s.Deferred, turn.Body)
			s.Open = append(s.Open, openOrder{turn.Body, turn.ID})
		}

		reply = map[string]any{"defer": isRequest, "values": map[string]any{"desk": s}}
		if !isRequest || oneIn(4) {
			reply["respond"] = s.respond(int(d.runs.Add(1)), turn.Kind)
		}

		switch delay := rand.N(time.Second).Seconds(); {
		case !isRequest:
		case oneIn(2):
			reply["alarm"] = delay
		default:
			reply["send"] = []map[string]any{{"to": turn.Key, "delay": delay}}
		}
	}

	encoded, err := json.Marshal(reply)
	return &turnRun{}, encoded, err
}

// respond responds to all open orders. Some stay open, so that a later turn gives them a second response, which nobody may get.
func (s *deskState) respond(run int, kind string) (list []map[string]any) {
	statuses := []int{http.StatusOK, http.StatusTooManyRequests, http.StatusInternalServerError}
	for _, open := range s.Open {
		r := lateResponse{Order: open.Order, Run: run, Status: statuses[rand.IntN(len(statuses))], Kind: kind}
		s.Given = append(s.Given, r)
		list = append(list, map[string]any{"to": open.ID, "status": r.Status, "body": r})
	}

	s.Open = slices.DeleteFunc(s.Open, func(openOrder) bool { return !oneIn(3) })
	return list
}

// readLast gives each order the last state of its desk.
func (d *desks) readLast() {
	states := map[string]*deskState{}
	for _, o := range d.t.history.orders {
		for calls := 0; states[o.key] == nil; calls++ {
			if calls == maxCalls {
				d.t.w.violate("keys are served", "%s cannot be read", o.key)
				return
			}

			s := &deskState{}
			if _, kind := d.call(o.key, "GET /"+o.key+" HTTP/1.1\r\n", "", s); kind == "" {
				states[o.key] = s
			} else {
				time.Sleep(time.Second)
			}
		}
		o.desk = states[o.key]
	}
}

// checkOrders compares what the clients of desks have got with what the desks have committed.
func (c *turnCheck) checkOrders() {
	for _, o := range c.orders {
		if o.desk != nil {
			c.checkLateResponses(o)
			c.checkLateErrors(o)
		}
	}
}

func (c *turnCheck) checkLateResponses(o *deskOrder) {
	given := slices.DeleteFunc(slices.Clone(o.desk.Given), func(r lateResponse) bool { return r.Order != o.number })
	for _, got := range o.responses {
		switch slices.Index(given, got) {
		case -1:
			c.violate(lateIsCommitted, "order %d of %s has got %+v, but was given %+v", o.number, o.key, got, given)
		case 0:
			c.stats.Late[slices.Index(responders[:], got.Kind)]++
		default:
			c.violate(lateIsFirst, "order %d of %s has got %+v, but was first given %+v", o.number, o.key, got, given[0])
		}
	}
}

func (c *turnCheck) checkLateErrors(o *deskOrder) {
	deferrals := len(slices.DeleteFunc(slices.Clone(o.desk.Deferred), func(n int) bool { return n != o.number }))
	isAccepted := slices.Contains(o.errors, durablekeys.Accepted)
	mayHaveEffect := isAccepted || len(o.responses) > 0 || slices.Contains(o.errors, fsm.UnknownOutcome)

	switch {
	case deferrals > 1:
		c.violate(requestsHappenOnce, "order %d of %s was deferred %d times", o.number, o.key, deferrals)
	case (deferrals == 0 && isAccepted) || (deferrals == 1 && !mayHaveEffect):
		c.violate(lateErrorsAreRight, "order %d of %s was deferred %d times, and has got %v", o.number, o.key, deferrals, o.errors)
	}
}
