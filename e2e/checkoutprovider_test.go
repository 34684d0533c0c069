//go:build linux

package e2e_test

import (
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

// cardBehavior is what a cardProvider does with the calls for an order. The last two digits of the order's total choose it.
type cardBehavior int

const (
	cardIsAccepted cardBehavior = iota
	cardIsDeclined
	cardIsSlow
	cardFailsOnce
	cardLosesAResponse
	cardAlwaysFails
	cardLosesAllResponses
)

// total returns a total in cents that has this behavior.
func (b cardBehavior) total() int { return 1000 + int(b) }

// cardRecord is what a cardProvider has done for an order.
type cardRecord struct {
	// charges and mails have the distinct idempotency keys of its calls, and voids those of the charges that they undo.
	charges, mails, voids []string
	// failed counts the calls to charge that got no outcome, and answered those that got one.
	failed, answered int
}

// cardProvider is a mock of a payment provider that is slow, fails and loses responses. It also sends mail.
type cardProvider struct {
	url string

	mu     sync.Mutex
	orders map[string]cardRecord
}

// startCardProvider listens on an address of this machine.
func startCardProvider(t *testing.T, ip string) *cardProvider {
	listener, err := net.Listen("tcp", net.JoinHostPort(ip, "0"))
	must(t, err)

	p := &cardProvider{orders: map[string]cardRecord{}}
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: p, ReadHeaderTimeout: settleDeadline}}
	server.Start()
	t.Cleanup(server.Close)
	p.url = server.URL
	return p
}

// cardCall is the body of a call. Only a void has Charge.
type cardCall struct {
	Order, Charge string
	Total         int
}

const lostResponse = 0

func (p *cardProvider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var call cardCall
	if err := json.NewDecoder(r.Body).Decode(&call); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}

	status := p.record(r.URL.Path, r.Header.Get("Idempotency-Key"), call)
	if status == lostResponse {
		panic(http.ErrAbortHandler)
	}
	if call.Total == cardIsSlow.total() {
		async.Sleep(r.Context(), time.Second)
	}
	w.WriteHeader(status)
}

// record applies a call, and returns the status of its response.
func (p *cardProvider) record(path, id string, call cardCall) int {
	p.mu.Lock()
	defer p.mu.Unlock()

	order, status := p.orders[call.Order], http.StatusOK
	switch path {
	case "/mails":
		order.mails = withCall(order.mails, id)
	case "/voids":
		order.voids = withCall(order.voids, call.Charge)
	default:
		status = order.charge(id, cardBehavior(call.Total%100))
	}
	p.orders[call.Order] = order
	return status
}

func (c *cardRecord) charge(id string, b cardBehavior) (status int) {
	isFirst := c.failed == 0
	switch {
	case b == cardIsDeclined:
		c.answered++
		return http.StatusPaymentRequired
	case b == cardAlwaysFails, b == cardFailsOnce && isFirst:
		c.failed++
		return http.StatusInternalServerError
	case b == cardLosesAllResponses, b == cardLosesAResponse && isFirst:
		c.charges = withCall(c.charges, id)
		c.failed++
		return lostResponse
	default:
		c.charges = withCall(c.charges, id)
		c.answered++
		return http.StatusOK
	}
}

func withCall(ids []string, id string) []string {
	if slices.Contains(ids, id) {
		return ids
	}
	return append(slices.Clip(ids), id)
}

func (p *cardProvider) recordOf(order string) cardRecord {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.orders[order]
}
