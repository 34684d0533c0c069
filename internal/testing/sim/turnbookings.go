package sim

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/listledger"
)

// bookingLoad runs the clients of a [listledger.Ledger] beside the load of turns, and under its faults. It is their service.
type bookingLoad struct {
	t      *turnLoad
	ledger *listledger.Ledger
}

// run begins bookings and lists until ctx ends. It waits for none, so that one which hangs at a lost node delays no other.
func (b *bookingLoad) run(ctx context.Context) {
	rng := b.t.w.newRand(7600)
	for pause(ctx, between(rng, time.Millisecond, 200*time.Millisecond)) == nil {
		own := rand.New(rand.NewPCG(rng.Uint64(), 0))
		if rng.IntN(3) == 0 {
			b.t.requests.Go(func() { b.ledger.Book(ctx, b, own) })
		} else {
			b.t.requests.Go(func() { b.ledger.List(b, own) })
		}
	}
}

// audit makes the last lists. It leaves no booking.
func (b *bookingLoad) audit(ctx context.Context) {
	b.ledger.Audit(ctx, b)

	w := b.t.w
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stats.Turns.Bookings = b.ledger.Stats()
}

// Request implements [listledger.Service], through any node.
func (b *bookingLoad) Request(method, key, query string, body []byte) (status int, response []byte) {
	entry := b.t.anyMachine()
	if entry == nil {
		return http.StatusServiceUnavailable, nil
	}
	taker, epoch := entry.turnTaker()
	if taker == nil {
		return http.StatusServiceUnavailable, nil
	}

	ctx, cancel := context.WithTimeout(context.Background(), b.t.drawTimeout())
	defer cancel()
	head := fmt.Appendf(nil, "%s /%s?%s HTTP/1.1\r\nContent-Type: application/json\r\n\r\n", method, key, query)
	text, err := taker.TakeTurn(ctx, durableGroup, key, head, body, nil)

	switch {
	case !entry.sameProcess(epoch) || fsm.KindOf(err) == fsm.UnknownOutcome: // a dead process does not respond
		return http.StatusGatewayTimeout, nil
	case err != nil:
		b.t.w.log.add("bookings", fmt.Sprintf("%s %s at %s: %v", method, key, entry.name, err))
		return http.StatusServiceUnavailable, nil
	}

	parsed, err := http.ReadResponse(bufio.NewReader(bytes.NewReader(text)), nil)
	if err != nil {
		b.t.w.violate(turnsAreWellFormed, "%s has responded with %q", key, text)
		return http.StatusGatewayTimeout, nil
	}
	defer parsed.Body.Close()             //nolint:errcheck // it is in memory
	response, _ = io.ReadAll(parsed.Body) // the ledger reports a response that is cut short
	return parsed.StatusCode, response
}

// Erase implements [listledger.Service].
func (b *bookingLoad) Erase(key string) error {
	erasure := []durablekeys.Repair{{Key: key, Action: durablekeys.Erase, ID: "erasure"}}
	return b.t.operator.retry(func(ctx context.Context, m *machine) error {
		repairer, data, err := b.t.operator.repairerOn(m)
		if err != nil {
			return err
		}
		return repairer.Repair(ctx, data, erasure)[0].Err
	})
}

// bookingTurn has the fields of a turn that the program of [listledger.Service] reads.
type bookingTurn struct {
	Kind, Key, Method, Query string
	Body                     struct {
		Guest, Session string
		Reply          json.RawMessage
	}
	Values struct{ Session string }
	Reads  []json.RawMessage
}

// handle is the program of [listledger.Service].
func (b *bookingLoad) handle(_ string, text []byte) (_ *turnRun, reply []byte, err error) {
	var turn bookingTurn
	if err := json.Unmarshal(text, &turn); err != nil {
		return nil, nil, err
	}

	var answer struct{ Status int }
	isList := turn.Method == http.MethodGet
	switch {
	case turn.Kind == "question" && turn.Body.Session == turn.Values.Session:
		reply = []byte(`{"status": 200}`)
	case turn.Kind == "question":
		reply = []byte(`{"status": 401}`)
	case strings.HasPrefix(turn.Key, listledger.GuestPrefix):
		reply = fmt.Appendf(nil, `{"values": {"session": %q}}`, turn.Body.Session)

	case isList && len(turn.Reads) == 0:
		turn.Query, err = url.QueryUnescape(turn.Query)
		reply = fmt.Appendf(nil, `{"read": %s}`, turn.Query)
	case isList:
		reply = fmt.Appendf(nil, `{"body": %s}`, turn.Reads[0])

	case len(turn.Reads) == 0:
		reply = fmt.Appendf(nil, `{"read": {"key": %q, "body": {"session": %q}}}`, turn.Body.Guest, turn.Body.Session)
	default:
		err = json.Unmarshal(turn.Reads[0], &answer)
		reply = turn.Body.Reply
		if answer.Status != http.StatusOK {
			reply = fmt.Appendf(nil, `{"status": %d}`, answer.Status)
		}
	}
	return &turnRun{}, reply, err
}
