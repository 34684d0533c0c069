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
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

// Two payers share each account, and each has a receiver of its own.
const payers, accounts = 12, 6

func accountName(k int) string { return fmt.Sprint("account-", k%accounts) }

func receiverOf(payer int) string { return accountName(payer + 1 + payer/accounts) }

// payment is the body of a request to bankProgram, and an entry of an account. A payer numbers its payments from 1.
type payment struct {
	Payer    int    `json:"payer"`
	Number   int    `json:"number"`
	To       string `json:"to"`
	IsCredit bool   `json:"isCredit"`
}

// statement has an account's entries by name, which is also their order.
type statement map[string]payment

// paymentLedger has clients that repeat each payment with its Idempotency-Key until it is acknowledged.
type paymentLedger struct {
	t     *testing.T
	nodes []*node
	stop  func()

	mu sync.Mutex
	// debits has the entry that the response to each payment has named, or "" if the response is not known.
	debits [payers][]string
	// faulty are the nodes at which requests may fail. Failures at others are also unexpected.
	faulty               []*node
	failures, unexpected []error
}

func newPaymentLedger(t *testing.T, nodes []*node) *paymentLedger {
	return &paymentLedger{t: t, nodes: nodes}
}

// begin starts the clients. When stopped, each finishes its payment.
func (l *paymentLedger) begin() {
	ctx, cancel := context.WithCancel(l.t.Context())
	var clients sync.WaitGroup
	for payer := range payers {
		clients.Go(func() {
			for async.Sleep(ctx, 150*time.Millisecond) {
				l.pay(payer)
			}
		})
	}

	l.stop = func() {
		cancel()
		clients.Wait()
	}
	l.t.Cleanup(l.stop)
}

// pay sends a payer's next payment to its own node, and after each failure to the next node.
func (l *paymentLedger) pay(payer int) {
	p := payment{Payer: payer, Number: l.paid()[payer] + 1, To: receiverOf(payer)}
	ctx, cancel := context.WithTimeout(l.t.Context(), 6*settleDeadline)
	defer cancel()

	for try := payer; ; try++ {
		n := l.nodes[try%len(l.nodes)]
		var entry string
		err := l.ask(ctx, n, accountName(payer), &p, &entry)
		l.record(payer, n, entry, err)
		if err == nil {
			return
		}

		if !async.Sleep(ctx, 100*time.Millisecond) {
			if l.t.Context().Err() == nil {
				l.t.Errorf("%+v was never acknowledged: %v", p, err)
			}
			return
		}
	}
}

func (l *paymentLedger) record(payer int, n *node, entry string, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil {
		l.debits[payer] = append(l.debits[payer], entry)
		return
	}

	l.failures = append(l.failures, err)
	if !slices.Contains(l.faulty, n) {
		l.unexpected = append(l.unexpected, err)
	}
}

// ask posts a payment, or gets a page of entries for nil. A client soon gives up at a faulty node, which may still pass the
// request on long after its repeat.
func (l *paymentLedger) ask(ctx context.Context, n *node, target string, p *payment, result any) error {
	timeout := 2 * settleDeadline
	if l.isFaulty(n) {
		timeout = 2 * time.Second
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	method, body := http.MethodGet, []byte(nil)
	if p != nil {
		method = http.MethodPost
		body, _ = json.Marshal(p)
	}
	req, err := http.NewRequestWithContext(ctx, method, "http://"+n.traffic()+"/accounts/"+target, strings.NewReader(string(body)))
	if err != nil {
		return err
	}
	req.Close = true // net/http would repeat the request unseen on a connection that it reuses
	if p != nil {
		req.Header.Set("Content-Type", "application/json")
		req.Header.Set("Idempotency-Key", fmt.Sprint(p.Payer, "-", p.Number))
	}

	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return fmt.Errorf("%s at %s: %w", time.Now().Format("15:04:05.000"), n.name, err)
	}
	text, err := readAll(resp.Body, nil)
	if err != nil || resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s at %s: %s: status %d: %s (%v)", time.Now().Format("15:04:05.000"), n.name, target, resp.StatusCode, text, err)
	}
	return json.Unmarshal(text, result)
}

func (l *paymentLedger) expectFailuresAt(nodes ...*node) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.faulty = nodes
}

func (l *paymentLedger) isFaulty(n *node) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Contains(l.faulty, n)
}

func (l *paymentLedger) takeFailures() (failures []error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	failures, l.failures = l.failures, nil
	return failures
}

func (l *paymentLedger) lastFailure() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.failures) == 0 {
		return nil
	}
	return l.failures[len(l.failures)-1]
}

func (l *paymentLedger) takeUnexpected() (unexpected []error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	unexpected, l.unexpected = l.unexpected, nil
	return unexpected
}

// paid returns the number of each payer's acknowledged payments.
func (l *paymentLedger) paid() (counts [payers]int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for payer, debits := range l.debits {
		counts[payer] = len(debits)
	}
	return counts
}

func (l *paymentLedger) awaitResponses(isChosen func(payer int) bool) {
	l.t.Helper()
	before := l.paid()
	l.awaitPayments(func(payer int) int {
		if !isChosen(payer) {
			return 0
		}
		return before[payer] + 3
	})
}

func (l *paymentLedger) awaitPayments(least func(payer int) int) {
	l.t.Helper()
	eventually(l.t, 3*settleDeadline, "more payments", func() error {
		for payer, count := range l.paid() {
			if count < least(payer) {
				return fmt.Errorf("payer %d has made %d of %d; the last failure is %v", payer, count, least(payer), l.lastFailure())
			}
		}
		return nil
	})
}

// audit stops the clients, and waits until the accounts have each payment once. No wait repairs a doubled entry, and
// messages keep their order, so a payer's last credit comes after all its others.
func (l *paymentLedger) audit() {
	l.t.Helper()
	l.stop()
	if unexpected := l.takeUnexpected(); len(unexpected) > 0 {
		l.t.Errorf("%d requests failed at nodes without a fault: %v", len(unexpected), errors.Join(unexpected[:min(5, len(unexpected))]...))
	}
	l.expectFailuresAt()

	eventually(l.t, 3*settleDeadline, "each payment, debited once and credited once", func() error {
		statements := map[string]statement{}
		for k := range accounts {
			s, err := l.readStatement(accountName(k))
			if err != nil {
				return err
			}
			statements[accountName(k)] = s
		}
		return checkPayments(l.debits[:], statements)
	})
	l.t.Logf("%d payments were debited once and credited once", len(slices.Concat(l.debits[:]...)))
}

func (l *paymentLedger) readStatement(account string) (statement, error) {
	n := l.nodes[0]
	if running := alive(l.nodes); len(running) > 0 { // none is known to run after an upgrade in place
		n = running[0]
	}

	all := statement{}
	for after := ""; ; after = slices.Max(slices.Collect(maps.Keys(all))) {
		var page struct {
			Values statement
			More   bool
		}
		err := l.ask(l.t.Context(), n, account+"?"+after, nil, &page)
		maps.Copy(all, page.Values)
		if err != nil || !page.More {
			return all, err
		}
	}
}

// checkPayments fails unless each payer's acknowledged payments, and no others, are debited and credited once and in order.
func checkPayments(debits [][]string, statements map[string]statement) error {
	for payer, responses := range debits {
		for side, account := range map[string]string{"debit": accountName(payer), "credit": receiverOf(payer)} {
			count := 0
			for _, name := range slices.Sorted(maps.Keys(statements[account])) {
				p := statements[account][name]
				if p.Payer != payer || p.IsCredit != (side == "credit") {
					continue
				}

				count++
				if p.Number != count || count > len(responses) {
					return fmt.Errorf("%s %d of payer %d is payment %d, of %d that were made", side, count, payer, p.Number, len(responses))
				}
				if named := responses[count-1]; side == "debit" && named != "" && named != name {
					return fmt.Errorf("payment %d of payer %d is %s, but its response has named %s", count, payer, name, named)
				}
			}

			if count < len(responses) {
				return fmt.Errorf("payer %d has %d %ss for %d payments", payer, count, side, len(responses))
			}
		}
	}
	return nil
}

func TestThePaymentLedgerFindsPlantedFaults(t *testing.T) {
	check := func(debited, credited []int) error {
		statements := map[string]statement{accountName(0): {}, receiverOf(0): {}}
		for k, number := range debited {
			statements[accountName(0)][fmt.Sprint(k)] = payment{Number: number}
		}
		for k, number := range credited {
			statements[receiverOf(0)][fmt.Sprint(k)] = payment{Number: number, IsCredit: true}
		}
		return checkPayments([][]string{{"0", "1"}}, statements)
	}
	must(t, check([]int{1, 2}, []int{1, 2}))

	for want, c := range map[string]struct{ debited, credited []int }{
		"debit 3 of payer 0 is payment 2":  {[]int{1, 2, 2}, []int{1, 2}},
		"debit 3 of payer 0 is payment 3":  {[]int{1, 2, 3}, []int{1, 2}},
		"credit 2 of payer 0 is payment 1": {[]int{1, 2}, []int{1, 1, 2}},
		"credit 1 of payer 0 is payment 2": {[]int{1, 2}, []int{2, 1}},
		"has 1 debits":                     {[]int{1}, []int{1, 2}},
		"has 1 credits":                    {[]int{1, 2}, []int{1}},
	} {
		if err := check(c.debited, c.credited); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: got %v, want %q", c, err, want)
		}
	}
}
