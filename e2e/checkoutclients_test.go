//go:build linux

package e2e_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

const (
	// buyerPause is the time between a buyer's orders. Three buyers place 5,000 in three and a half minutes.
	buyerPause = 125 * time.Millisecond
	// buyerOrders is how many orders of a buyer may be open.
	buyerOrders = 100
)

// buyers are the clients of the checkout, one for each node. A buyer does not wait for an order before its next one, because an
// uncertain order takes 15 s. It repeats each with its Idempotency-Key until it has an outcome.
type buyers struct {
	t     testing.TB
	nodes []*node
	// mix has the provider's behavior for each order, by its number.
	mix       []cardBehavior
	isHurried atomic.Bool
	orders    sync.WaitGroup
	stop      func()

	mu       sync.Mutex
	placed   int
	outcomes map[string]string
	// newest has the highest number of each buyer's orders with an outcome.
	newest []int
	// faults counts the beginnings and ends of each node's faults, so it is odd during one.
	faults    map[*node]int
	mayBeFull bool
	// failures are those that neither a fault of their node nor a quota explains. takeFailures has returned the first taken.
	failures []error
	taken    int
}

// startBuyers begins to order. When stopped, the buyers finish their orders.
func startBuyers(t testing.TB, nodes []*node, mix []cardBehavior) *buyers {
	b := &buyers{t: t, nodes: nodes, mix: mix, outcomes: map[string]string{}, newest: make([]int, len(nodes)), faults: map[*node]int{}}
	ctx, cancel := context.WithCancel(t.Context())
	for buyer := range nodes {
		b.orders.Go(func() { b.buy(ctx, buyer) })
	}

	b.stop = func() {
		cancel()
		b.orders.Wait()
	}
	t.Cleanup(b.stop)
	return b
}

func (b *buyers) buy(ctx context.Context, buyer int) {
	open := make(chan struct{}, buyerOrders)
	for async.Sleep(ctx, b.pause()) {
		open <- struct{}{}
		number := b.nextNumber()
		b.orders.Go(func() {
			b.finish(buyer, number)
			<-open
		})
	}
}

func (b *buyers) pause() time.Duration {
	if b.isHurried.Load() {
		return buyerPause / 4
	}
	return buyerPause
}

func (b *buyers) nextNumber() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.placed++
	return b.placed
}

func orderName(number int) string { return fmt.Sprint("order-", number) }

func (b *buyers) post(ctx context.Context, n *node, number int) (status int, text string, err error) {
	body := fmt.Sprintf(`{"customer": "customer-%d", "total": %d}`, number%37, b.mix[number%len(b.mix)].total())
	return askNode(ctx, n, "/orders/"+orderName(number), body)
}

// finish sends an order to its buyer's node, and then to the next nodes until it has an outcome.
func (b *buyers) finish(buyer, number int) {
	ctx, cancel := context.WithTimeout(b.t.Context(), 6*settleDeadline)
	defer cancel()

	for try := buyer; ; try++ {
		outcome, err := b.try(ctx, b.nodes[try%len(b.nodes)], number)
		if err == nil {
			b.record(buyer, number, outcome)
			return
		}

		if !async.Sleep(ctx, 200*time.Millisecond) {
			if b.t.Context().Err() == nil {
				b.t.Errorf("it never got an outcome: %v", err)
			}
			return
		}
	}
}

// try sends an order once, and notes a failure that has no excuse. It soon gives up at a faulty node, which may still pass the
// request on long after its repeat.
func (b *buyers) try(ctx context.Context, n *node, number int) (outcome string, err error) {
	faults := b.faultsOf(n)
	wasFaulty := faults%2 == 1
	if wasFaulty {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
	}

	status, text, err := b.post(ctx, n, number)
	if err == nil && status == http.StatusOK && json.Unmarshal([]byte(text), &outcome) == nil && outcome != "" {
		return outcome, nil
	}
	err = fmt.Errorf("%s at %s: %s: status %d: %s (%v)", time.Now().Format("15:04:05.000"), n.name, orderName(number), status, text, err)

	b.mu.Lock()
	defer b.mu.Unlock()
	isAccepted := status == http.StatusGatewayTimeout && strings.Contains(text, `"code":"accepted"`)
	isFull := status == http.StatusInsufficientStorage && b.mayBeFull
	if !isAccepted && !isFull && !wasFaulty && b.faults[n] == faults {
		b.failures = append(b.failures, err)
	}
	return "", err
}

// tryRefused sends a new order once, and passes if it gets 507. Nobody repeats such an order, so it must never be charged.
func (b *buyers) tryRefused() error {
	ctx, cancel := context.WithTimeout(b.t.Context(), time.Second)
	defer cancel()

	number := b.nextNumber()
	status, text, err := b.post(ctx, b.nodes[0], number)
	if status == http.StatusInsufficientStorage {
		b.record(0, number, refusedOrder)
		return nil
	}

	b.orders.Go(func() { b.finish(0, number) })
	return fmt.Errorf("status %d: %s (%v)", status, text, err)
}

func (b *buyers) record(buyer, number int, outcome string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.outcomes[orderName(number)] = outcome
	b.newest[buyer] = max(b.newest[buyer], number)
}

func (b *buyers) faultsOf(n *node) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.faults[n]
}

// toggleFault notes that a node's fault begins or has ended.
func (b *buyers) toggleFault(n *node) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.faults[n]++
}

func (b *buyers) expectFullStore() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mayBeFull = true
}

func (b *buyers) takeFailures() []error {
	b.mu.Lock()
	defer b.mu.Unlock()
	failures := slices.Clone(b.failures[b.taken:])
	b.taken = len(b.failures)
	return failures
}

// told returns the outcomes that the buyers have got so far.
func (b *buyers) told() map[string]string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return maps.Clone(b.outcomes)
}

// awaitResponses waits until each chosen buyer has the outcome of an order that it places after this call.
func (b *buyers) awaitResponses(isChosen func(buyer int) bool) {
	b.t.Helper()
	b.mu.Lock()
	next := b.placed + 1
	b.mu.Unlock()

	b.awaitOrder(next, 3*settleDeadline, isChosen)
}

// hurryTo orders faster, until so many orders have been placed.
func (b *buyers) hurryTo(number int) {
	b.t.Helper()
	b.isHurried.Store(true)
	b.awaitOrder(number, 8*settleDeadline, everyClient)
}

func (b *buyers) awaitOrder(least int, within time.Duration, isChosen func(buyer int) bool) {
	b.t.Helper()
	eventually(b.t, within, "more orders", func() error {
		b.mu.Lock()
		defer b.mu.Unlock()
		for buyer, newest := range b.newest {
			if isChosen(buyer) && newest < least {
				return fmt.Errorf("buyer %d is at order %d of %d; %v", buyer, newest, least, b.checkFailures())
			}
		}
		return nil
	})
}

// checkFailures reports the last requests that have failed without an excuse. Its caller holds the lock, or has stopped the buyers.
func (b *buyers) checkFailures() error {
	if len(b.failures) == 0 {
		return nil
	}
	return fmt.Errorf("%d requests have failed at healthy nodes:\n%w", len(b.failures), errors.Join(b.failures[max(0, len(b.failures)-5):]...))
}
