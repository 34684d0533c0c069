//go:build linux

package e2e_test

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/listledger"
)

const bookingsProgram = "testdata/ledgerbookings.py"

// TestListsThroughFaults makes and lists bookings under a ledger, on three nodes with a network each. Each booking asks a
// key of another group about its session. The deploys and the reshard may fail no request.
func TestListsThroughFaults(t *testing.T) {
	full(t)
	f := startWiredKeys(t, "bookings")
	deployTurns(f.fleet, "guests", bookingsProgram, "--path-prefix /guests --handles questions --senders bookings --min 2 --max 2")
	deployTurns(f.fleet, "bookings", bookingsProgram, "--path-prefix /bookings --min 3 --max 3")

	b := startBookings(f.fleet)
	f.clients = b
	f.change("the start", func() {})
	f.change("the deploy of the bookings", func() { f.cli("deploy", "bookings", "--env", "VERSION=2") })
	f.change("the deploy of the guests", func() { f.cli("deploy", "guests", "--env", "VERSION=2") })
	f.change("the reshard of the data", func() { f.reshard("bookings-data", 60) })

	// Every node leads stored shards, so each fault hits every list.
	leader := f.leader()
	f.outlast("killed", leader, func() { f.killMachine(leader) }, leader.start)
	cutOff := f.others(leader)[0]
	f.outlast("cut off", cutOff, func() { f.cutOff(cutOff) }, func() { f.network.join(f.nodes...) })
	last := f.others(leader)[1]
	f.outlast("killed", last, func() { f.killMachine(last) }, last.start)

	b.audit()
}

// bookings has the clients of a [listledger.Ledger].
type bookings struct {
	fleet   *fleet
	api     *client.Client
	ledger  *listledger.Ledger
	clients []*bookingClient
	stop    func()

	violations atomic.Int64
	mu         sync.Mutex
	failures   []error
}

// bookingClient books and lists through one node. It is a [listledger.Service].
type bookingClient struct {
	*bookings
	node *node
	// booked and listed count the requests that have succeeded.
	booked, listed atomic.Int64
}

// startBookings starts two clients for each node. When stopped, each finishes its request.
func startBookings(f *fleet) *bookings {
	b := &bookings{fleet: f, api: f.any()}
	b.ledger = listledger.New(b.violate)

	ctx, cancel := context.WithCancel(f.t.Context())
	var loops sync.WaitGroup
	repeat := func(step func(*rand.Rand)) {
		rng := rand.New(rand.NewPCG(rand.Uint64(), 0))
		for async.Sleep(ctx, 100*time.Millisecond) {
			step(rng)
		}
	}

	for k := range 2 * len(f.nodes) {
		c := &bookingClient{bookings: b, node: f.nodes[k%len(f.nodes)]}
		b.clients = append(b.clients, c)
		loops.Go(func() { repeat(func(rng *rand.Rand) { b.ledger.Book(ctx, c, rng) }) })
		loops.Go(func() { repeat(func(rng *rand.Rand) { b.ledger.List(c, rng) }) })
	}

	b.stop = func() {
		cancel()
		loops.Wait()
	}
	f.t.Cleanup(b.stop)
	return b
}

// violate fails the test. It prints only the first violations, because every later list may repeat them.
func (b *bookings) violate(check, format string, args ...any) {
	if b.fleet.t.Context().Err() == nil && b.violations.Add(1) <= 10 {
		b.fleet.t.Errorf("%s: %s: %s", time.Now().Format("15:04:05.000"), check, fmt.Sprintf(format, args...))
	}
}

// Request implements [listledger.Service]. The statuses 401 and 500 are the program's, and no failures.
func (c *bookingClient) Request(method, key, query string, body []byte) (status int, response []byte) {
	group := "bookings"
	if strings.HasPrefix(key, listledger.GuestPrefix) {
		group = "guests"
	}

	status, response, err := c.send(method, "/"+group+"/"+key+"?"+query, body)
	switch {
	case err != nil:
		c.fail(fmt.Errorf("%s %s: %w", method, key, err))
		return http.StatusGatewayTimeout, nil
	case status == http.StatusOK && method == http.MethodGet:
		c.listed.Add(1)
	case status == http.StatusOK && group == "bookings":
		c.booked.Add(1)
	case status != http.StatusOK && status != http.StatusUnauthorized && status != http.StatusInternalServerError:
		c.fail(fmt.Errorf("%s %s: status %d: %s", method, key, status, response))
	}
	return status, response
}

func (c *bookingClient) send(method, target string, body []byte) (status int, response []byte, err error) {
	ctx, cancel := context.WithTimeout(c.fleet.t.Context(), settleDeadline)
	defer cancel()

	req, err := http.NewRequestWithContext(ctx, method, "http://"+c.node.traffic()+target, bytes.NewReader(body))
	if err != nil {
		return 0, nil, err
	}
	req.Close = true // net/http would repeat the request unseen on a connection that it reuses
	req.Header.Set("Content-Type", "application/json")

	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, nil, err
	}
	response, err = readAll(resp.Body, nil)
	return resp.StatusCode, response, err
}

func (c *bookingClient) fail(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failures = append(c.failures, fmt.Errorf("%s at %s: %w", time.Now().Format("15:04:05.000"), c.node.name, err))
}

// Erase implements [listledger.Service], through any node.
func (c *bookingClient) Erase(key string) error {
	results := c.api.ChangeDurableKeys(c.fleet.t.Context(), "bookings", client.DurableChange{Key: key, Action: "erase"})
	if problem := results[0].Problem; problem != nil {
		return problem
	}
	return nil
}

func (b *bookings) takeFailures() (failures []error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	failures, b.failures = b.failures, nil
	return failures
}

func (b *bookings) awaitResponses(isChosen func(client int) bool) {
	b.fleet.t.Helper()
	var booked, listed []int64
	for _, c := range b.clients {
		booked = append(booked, c.booked.Load())
		listed = append(listed, c.listed.Load())
	}

	eventually(b.fleet.t, 3*settleDeadline, "more bookings and lists", func() error {
		for k, c := range b.clients {
			bookings, lists := c.booked.Load()-booked[k], c.listed.Load()-listed[k]
			if isChosen(k) && min(bookings, lists) < 3 {
				return fmt.Errorf("client %d has made %d bookings and %d lists; the last failure is %v", k, bookings, lists, b.lastFailure())
			}
		}
		return nil
	})
}

func (b *bookings) lastFailure() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.failures) == 0 {
		return nil
	}
	return b.failures[len(b.failures)-1]
}

// audit stops the clients, and checks the lists before and after the erasure of all bookings.
func (b *bookings) audit() {
	b.stop()
	b.ledger.Audit(b.fleet.t.Context(), b.clients[0])

	stats := b.ledger.Stats()
	b.fleet.t.Logf("%+v", stats)
	if stats.Least() == 0 {
		b.fleet.t.Error("one of these cases was never checked")
	}
}
