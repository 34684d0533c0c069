//go:build linux

package e2e_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

// pricesHandler has a cart that asks its items for their prices, and orders that store the cart's lines. The key item-7 costs
// 7 times FACTOR. The cart sends its own FACTOR along and divides by it again, so a line has 7 unless two versions have met.
const pricesHandler = `
import os, time
FACTOR = int(os.environ.get("FACTOR", 1))

def handle(turn):
    key, values, reads = turn["key"], turn["values"], turn["reads"]
    if key.startswith("item-"):
        time.sleep(0.2)
        return {"body": int(key[5:]) * turn["body"]}
    if key == "cart" and turn["method"] == "POST":
        return {"values": {"items": turn["body"], "notes/first": turn["body"][0]}}
    if key == "cart":
        if not reads:
            return {"read": {"questions": [{"key": "item-%d" % item, "body": FACTOR} for item in values["items"]]}}
        if len(reads) == 1:
            return {"read": {"prefix": "notes/"}}
        lines = {item: answer["body"] / FACTOR for item, answer in zip(values["items"], reads[0]["answers"])}
        return {"body": lines | {values["items"][0]: lines.get(reads[1]["values"]["notes/first"], 0)}}
    if not reads:
        return {"read": {"key": "cart"}}
    return {"values": {"lines": reads[0]["body"]}, "body": reads[0]["body"]}
`

func TestNoOrderPairsAnItemWithAnothersPrice(t *testing.T) {
	t.Parallel()
	inCI(t)
	s := startHandlerWith(t, "handles: [questions], ", starterServer(t), pricesHandler, 1)
	setCart := func(first int) {
		if status, text, err := askApp(s, "POST", "/keys/cart", fmt.Sprintf("[%d, %d]", first, first+1)); status != http.StatusOK {
			t.Errorf("a change of the cart has got %d: %s, %v", status, text, err)
		}
	}
	setCart(1)

	ctx, stop := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer stop()
	clients.Go(func() {
		for first := 2; async.Sleep(ctx, 100*time.Millisecond); first++ {
			setCart(first)
		}
	})

	var checked atomic.Int64
	for n := range 3 {
		for method, key := range map[string]string{"GET": "cart", "POST": fmt.Sprint("order-", n)} {
			clients.Go(func() {
				for ctx.Err() == nil && !t.Failed() {
					wantOwnPrices(s, method, key)
					checked.Add(1)
				}
			})
		}
	}

	awaitChecks := func() {
		want := checked.Load() + 20
		eventually(t, 4*settleDeadline, "more lines are checked", func() error {
			if got := checked.Load(); got < want && !t.Failed() {
				return fmt.Errorf("%d of %d", got, want)
			}
			return nil
		})
	}
	for _, factor := range []string{"10", "100"} {
		awaitChecks()
		s.run("deploy", "app", "--env", "FACTOR="+factor)
	}
	awaitChecks()
}

// wantOwnPrices checks the lines in the response to a request.
func wantOwnPrices(s *installation, method, key string) {
	status, text, err := askApp(s, method, "/keys/"+key, "{}")
	var lines map[string]float64
	if status != http.StatusOK || json.Unmarshal([]byte(text), &lines) != nil || len(lines) != 2 {
		s.t.Errorf("%s %s has got %d: %s, %v", method, key, status, text, err)
	}
	for item, price := range lines {
		if item != strconv.Itoa(int(price)) {
			s.t.Errorf("%s %s has got the lines %s", method, key, text)
		}
	}
}

// accountsHandler asks the key anna at each request to an order. Anna also serves her own clients.
const accountsHandler = `
def handle(turn):
    if turn["key"] == "order" and not turn["reads"]:
        return {"read": {"key": "anna"}}
    return {"status": 200}
`

func TestAVersionThatRefusesQuestionsIsRolledBack(t *testing.T) {
	t.Parallel()
	inCI(t)
	s := startHandlerWith(t, "handles: [questions], ", starterServer(t), accountsHandler, 1)

	ctx, stop := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer stop()
	for _, key := range []string{"order", "anna", "ben"} {
		clients.Go(func() {
			for async.Sleep(ctx, 50*time.Millisecond) {
				_, _, _ = askApp(s, "GET", "/keys/"+key, "") // the order fails during the trial
			}
		})
	}

	out, code := paceline(t.Context(), "--endpoint", s.nodes[0].api(), "deploy", "app", "--handles", "batches")
	if code != 1 || !strings.Contains(out, "rolled back") || !strings.Contains(out, "questions of other keys") {
		t.Fatalf("the deploy ends with exit code %d: %s", code, out)
	}
	if status, text, err := askApp(s, "GET", "/keys/order", ""); status != http.StatusOK {
		t.Errorf("after the rollback, the order gets %d: %s, %v", status, text, err)
	}
}
