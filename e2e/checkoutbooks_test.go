//go:build linux

package e2e_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
)

const (
	// chargeAttempts is the number of attempts that the tests give the example's task.
	chargeAttempts = 5
	// unseenAttempts is how many of them a lost machine may fail before they reach the provider.
	unseenAttempts = 2
	// refusedOrder is the outcome of an order whose only request has got 507.
	refusedOrder = "refused"
)

// orderFacts are all that the parties know of one order.
type orderFacts struct {
	// outcome is what its client was told, and state what its key has. Each may be empty.
	outcome, state string
	card           cardRecord
	invoices       int
}

func (o orderFacts) check() error {
	isPaid, isUncertain, isCharged := o.state == "paid", o.state == "uncertain", len(o.card.charges) > 0
	allFailed := o.card.answered == 0 && o.card.failed >= chargeAttempts-unseenAttempts
	switch {
	case len(o.card.charges) > 1:
		return errors.New("it was charged twice")
	case o.state == "open":
		return errors.New("it is still open")
	case isCharged && !isPaid && !isUncertain:
		return errors.New("it was charged, but is neither paid nor uncertain")
	case isPaid && !isCharged:
		return errors.New("it is paid without a charge")
	case o.state == "declined" && o.card.answered == 0:
		return errors.New("it is declined, but not by the provider")
	case isUncertain && !allFailed:
		return errors.New("it is uncertain, but not all attempts have failed")
	case isPaid && o.invoices != 1:
		return errors.New("it is paid, but has not exactly one invoice")
	case !isPaid && o.invoices > 0:
		return errors.New("it has an invoice, but is not paid")
	case o.outcome == refusedOrder && o.state != "":
		return errors.New("it was refused, but has taken effect")
	case o.outcome != refusedOrder && o.outcome != "" && o.outcome != o.state:
		return errors.New("its client has got a wrong outcome")
	}
	return nil
}

// orderBooks have the facts of each order.
type orderBooks map[string]orderFacts

// readBooks returns the facts of the orders that either group or a client knows.
func readBooks(f *fleet, p *cardProvider, outcomes map[string]string) (orderBooks, error) {
	states, invoices := map[string]string{}, map[string]int{}
	statesErr := readValues(f, "checkout", "order-", "state", func(order, value string) error {
		states[order] = strings.Trim(value, `"`)
		return nil
	})
	invoicesErr := readValues(f, "billing", "customer-", "invoices/", func(_, value string) error {
		var invoice struct{ Order string }
		err := json.Unmarshal([]byte(value), &invoice)
		invoices[invoice.Order]++
		return err
	})

	books := orderBooks{}
	for _, order := range slices.Concat(slices.Collect(maps.Keys(outcomes)), slices.Collect(maps.Keys(states)), slices.Collect(maps.Keys(invoices))) {
		books[order] = orderFacts{outcomes[order], states[order], p.recordOf(order), invoices[order]}
	}
	return books, errors.Join(statesErr, invoicesErr)
}

// readValues passes the JSON of a group's values to take, by the prefixes of their keys and names.
func readValues(f *fleet, group, keyPrefix, namePrefix string, take func(key, value string) error) error {
	return f.any().ExportDurableKeys(f.t.Context(), group, keyPrefix, func(s *client.DurableState) (err error) {
		for _, v := range s.Values {
			if strings.HasPrefix(v.Name, namePrefix) {
				err = errors.Join(err, take(s.Key, v.JSON))
			}
		}
		return err
	})
}

func (b orderBooks) check() error {
	var wrong []error
	for _, order := range slices.Sorted(maps.Keys(b)) {
		if err := b[order].check(); err != nil {
			wrong = append(wrong, fmt.Errorf("%s: %w: %+v", order, err, b[order]))
		}
	}

	if len(wrong) > 0 {
		return fmt.Errorf("%d of %d orders are wrong:\n%w", len(wrong), len(b), errors.Join(wrong[:min(5, len(wrong))]...))
	}
	return nil
}

// auditOrders waits until all tasks have ended, all messages have arrived, and the books are right. It counts the orders by state.
func auditOrders(f *fleet, p *cardProvider, outcomes map[string]string) map[string]int {
	f.t.Helper()
	var books orderBooks
	eventually(f.t, 4*settleDeadline, "correct books", func() (err error) {
		if books, err = readBooks(f, p, outcomes); err != nil {
			return err
		}
		return books.check()
	})

	counts := map[string]int{}
	for _, order := range books {
		counts[order.state]++
	}
	f.t.Logf("the books have %d orders: %v", len(books), counts)
	return counts
}

func TestCheckoutBooksShowPlantedFaults(t *testing.T) {
	t.Parallel()
	var (
		charged  = cardRecord{charges: []string{"a"}, answered: 1}
		twice    = cardRecord{charges: []string{"a", "b"}, answered: 2}
		declined = cardRecord{answered: 1}
		allLost  = cardRecord{charges: []string{"a"}, failed: chargeAttempts}
		oneLost  = cardRecord{charges: []string{"a"}, failed: 1}
		lastPaid = cardRecord{charges: []string{"a"}, failed: chargeAttempts - 1, answered: 1}
	)

	for name, c := range map[string]struct {
		facts orderFacts
		want  string
	}{
		"paid":                         {orderFacts{"paid", "paid", charged, 1}, ""},
		"paid after the backup began":  {orderFacts{"", "paid", charged, 1}, ""},
		"declined":                     {orderFacts{"declined", "declined", declined, 0}, ""},
		"uncertain":                    {orderFacts{"uncertain", "uncertain", allLost, 0}, ""},
		"refused":                      {orderFacts{refusedOrder, "", cardRecord{}, 0}, ""},
		"a task has changed its ID":    {orderFacts{"paid", "paid", twice, 1}, "charged twice"},
		"a result is lost":             {orderFacts{"", "open", charged, 0}, "still open"},
		"a task ran before its commit": {orderFacts{refusedOrder, "", charged, 0}, "neither paid nor uncertain"},
		"a charge counts as declined":  {orderFacts{"declined", "declined", charged, 0}, "neither paid nor uncertain"},
		"a task counts as done":        {orderFacts{"paid", "paid", cardRecord{}, 1}, "without a charge"},
		"a failure counts as declined": {orderFacts{"declined", "declined", cardRecord{failed: 1}, 0}, "not by the provider"},
		"a task gives up early":        {orderFacts{"uncertain", "uncertain", oneLost, 0}, "not all attempts"},
		"a task's reply is ignored":    {orderFacts{"uncertain", "uncertain", lastPaid, 0}, "not all attempts"},
		"a message is lost":            {orderFacts{"paid", "paid", charged, 0}, "not exactly one invoice"},
		"a message counts twice":       {orderFacts{"paid", "paid", charged, 2}, "not exactly one invoice"},
		"billing was saved later":      {orderFacts{"", "", cardRecord{}, 1}, "is not paid"},
		"a refused turn is committed":  {orderFacts{refusedOrder, "paid", charged, 1}, "has taken effect"},
		"a client has another outcome": {orderFacts{"declined", "paid", charged, 1}, "wrong outcome"},
		"a repeat has run the program": {orderFacts{"open", "paid", charged, 1}, "wrong outcome"},
		"an order is lost":             {orderFacts{"declined", "", declined, 0}, "wrong outcome"},
	} {
		err := orderBooks{"order-1": c.facts}.check()
		if (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}
