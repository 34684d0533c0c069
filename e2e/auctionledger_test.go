//go:build linux

package e2e_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

// bidders is the number of clients of a bidLedger. Two of them, on different nodes, bid for the same lot.
const bidders = 12

// lotState is a response of examples/auction.
type lotState struct {
	Bids   []int
	Closed bool
}

// lotRecord is what the clients have learned of one lot.
type lotRecord struct {
	accepted, refused, unknown []int
	closedWith                 [][]int // the bids of each response that showed the lot closed
}

// bidLedger bids for lots until each one closes. Every bid has another amount, and is sent once.
type bidLedger struct {
	t    *testing.T
	stop func()

	mu        sync.Mutex
	amount    int
	closed    [bidders / 2]int // how many lots each pair has seen close
	lots      map[string]*lotRecord
	responses [bidders]int
	failures  []error
}

// beginBidding starts the clients. Client k sends all its requests to node k modulo their number.
func beginBidding(t *testing.T, nodes []*node) *bidLedger {
	l := &bidLedger{t: t, lots: map[string]*lotRecord{}}
	ctx, cancel := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	for k := range bidders {
		clients.Go(func() {
			for async.Sleep(ctx, 150*time.Millisecond) {
				l.bid(k, nodes[k%len(nodes)])
			}
		})
	}

	l.stop = func() {
		cancel()
		clients.Wait()
	}
	t.Cleanup(l.stop)
	return l
}

func (l *bidLedger) bid(bidder int, n *node) {
	pair := bidder / 2
	l.mu.Lock()
	l.amount++
	amount, round := l.amount, l.closed[pair]
	l.mu.Unlock()

	name := fmt.Sprintf("%d-%d", pair, round)
	status, lot, err := askLot(l.t.Context(), n, http.MethodPost, name, fmt.Sprint(amount))

	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lots[name] == nil {
		l.lots[name] = &lotRecord{}
	}
	record := l.lots[name]
	if err != nil {
		record.unknown = append(record.unknown, amount)
		l.failures = append(l.failures, err)
		return
	}

	l.responses[bidder]++
	if status == http.StatusOK {
		record.accepted = append(record.accepted, amount)
	} else {
		record.refused = append(record.refused, amount)
	}
	if lot.Closed {
		record.closedWith = append(record.closedWith, lot.Bids)
		l.closed[pair] = max(l.closed[pair], round+1)
	}
}

// askLot returns an error unless the auction itself has responded, with 200 or 409.
func askLot(ctx context.Context, n *node, method, name, body string) (status int, lot lotState, err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, "http://"+n.traffic()+"/lots/"+name+"/bids", strings.NewReader(body))
	if err != nil {
		return 0, lot, err
	}
	req.Close = true

	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, lot, err
	}
	text, err := readAll(resp.Body, nil)
	if err != nil || (resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusConflict) {
		return 0, lot, fmt.Errorf("lot %s at %s: status %d: %s (%v)", name, n.name, resp.StatusCode, text, err)
	}
	return resp.StatusCode, lot, json.Unmarshal(text, &lot)
}

// awaitResponses waits until the chosen clients have got some more responses.
func (l *bidLedger) awaitResponses(isChosen func(bidder int) bool) {
	l.t.Helper()
	count := func() [bidders]int {
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.responses
	}

	before := count()
	eventually(l.t, 3*settleDeadline, "more responses", func() error {
		for k, now := range count() {
			if isChosen(k) && now < before[k]+5 {
				return fmt.Errorf("client %d has got %d", k, now-before[k])
			}
		}
		return nil
	})
}

func (l *bidLedger) takeFailures() (failures []error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	failures, l.failures = l.failures, nil
	return failures
}

// check compares a lot's final state with its record.
func (r *lotRecord) check(final lotState) error {
	isRising := slices.IsSorted(final.Bids) && len(slices.Compact(slices.Clone(final.Bids))) == len(final.Bids)
	if !isRising {
		return fmt.Errorf("its bids are doubled, or out of order: %v", final.Bids)
	}
	if len(final.Bids) > 0 && !final.Closed {
		return fmt.Errorf("it has not closed: %v", final.Bids)
	}

	for _, amount := range r.accepted {
		if !slices.Contains(final.Bids, amount) {
			return fmt.Errorf("the acknowledged bid %d is lost: %v", amount, final.Bids)
		}
	}
	for _, amount := range final.Bids { // the auction refuses the second run of a bid, because of the first
		if !slices.Contains(r.accepted, amount) && !slices.Contains(r.unknown, amount) {
			return fmt.Errorf("the refused bid %d is stored: %v", amount, final.Bids)
		}
	}
	for _, bids := range r.closedWith {
		if !slices.Equal(bids, final.Bids) {
			return fmt.Errorf("it closed with %v, and now has %v", bids, final.Bids)
		}
	}
	return nil
}

func TestTheBidLedgerFindsPlantedFaults(t *testing.T) {
	record := lotRecord{accepted: []int{1, 3}, refused: []int{2}, unknown: []int{4}, closedWith: [][]int{{1, 3}}}
	must(t, record.check(lotState{Bids: []int{1, 3}, Closed: true}))

	for want, final := range map[string]lotState{
		"doubled":     {Bids: []int{1, 3, 3}, Closed: true},
		"not closed":  {Bids: []int{1, 3}},
		"is lost":     {Bids: []int{1}, Closed: true},
		"is stored":   {Bids: []int{1, 2, 3}, Closed: true},
		"closed with": {Bids: []int{1, 3, 4}, Closed: true},
	} {
		if err := record.check(final); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: got %v, want %q", final, err, want)
		}
	}
}
