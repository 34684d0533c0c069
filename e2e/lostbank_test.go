//go:build linux

package e2e_test

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// Two of three disks lose twelve payments. Their senders have forgotten the messages, and their receivers still have the receipts.
func TestLostKeysOfABankReturnWholeOrNotAtAll(t *testing.T) {
	tier.RequireProgram(t, python)
	f := startLostKeys(t, 3)
	f.cli("deploy", "bank", "../examples/bank/bank.py", "--shard-key", "path:2", "--turns", "--host", "bank.test", "--bake", "100ms")
	f.settled("bank-data", 3)

	const payments = 12
	before, after := map[string]string{}, map[string]string{}
	for n := range payments {
		from, to := fmt.Sprint("anna", n), fmt.Sprint("ben", n)
		before[from], before[to] = "100", "100"
		after[from], after[to] = "60", "140"
		f.cli("durable", "set", "bank", from, `{"balance": 100}`)
		f.cli("durable", "set", "bank", to, `{"balance": 100}`)
	}

	f.takeImages(f.nodes[:2]...)
	for n := range payments {
		f.pay(fmt.Sprint("anna", n), fmt.Sprint("ben", n))
	}
	f.awaitBalances(after)
	time.Sleep(20 * time.Second) //archtest:ok the senders drop the tombstones of their messages, and show that nowhere
	f.cutPower()

	f.startLast(f.nodes[:2], f.nodes[2:])
	f.settled("bank-data", 3)
	f.awaitVerdicts()
	f.awaitBalances(before)
	if hint := f.awaitFinding("keys_lost", "bank-data", "keep the copies").Hint; strings.Contains(hint, "acknowledge") {
		t.Errorf("the status advises: %s", hint)
	}

	copies := f.cli("set-aside", "list", "bank-data", "-o", "name")
	f.refusedRestore("nothing was written", "bank-data")
	f.awaitBalances(before)
	if left := f.cli("set-aside", "list", "bank-data", "-o", "name"); left != copies || left == "" {
		t.Errorf("the copies were %q, and are %q", copies, left)
	}

	t.Log(f.cli("set-aside", "restore", "bank-data", "--ignore-lost-messages"))
	f.awaitBalances(after)
}

// pay transfers 40 between two accounts of the bank.
func (f *lostKeys) pay(from, to string) {
	eventually(f.t, 2*settleDeadline, "the payment of "+from, func() error {
		ctx, cancel := context.WithTimeout(f.t.Context(), settleDeadline)
		defer cancel()
		url := fmt.Sprintf("http://%s/accounts/%s", f.nodes[0].traffic(), from)
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(fmt.Sprintf(`{"to": %q, "amount": 40}`, to)))
		must(f.t, err)
		req.Header.Set("Content-Type", "application/json")
		req.Header.Set("Idempotency-Key", "1")
		req.Host, req.Close = "bank.test", true

		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			return err
		}
		body, err := readAll(resp.Body, nil)
		if err != nil || resp.StatusCode >= http.StatusMultipleChoices {
			return fmt.Errorf("status %d: %s (%v)", resp.StatusCode, body, err)
		}
		return nil
	})
}

func (f *lostKeys) awaitBalances(want map[string]string) {
	f.t.Helper()
	eventually(f.t, 2*settleDeadline, "the balances", func() error {
		got := map[string]string{}
		err := f.any().ExportDurableKeys(f.t.Context(), "bank", "", func(key *client.DurableState) error {
			got[key.Key] = key.Values[0].JSON
			return nil
		})
		if err != nil || !maps.Equal(got, want) {
			return fmt.Errorf("they are %v (%v)", got, err)
		}
		return nil
	})
}
