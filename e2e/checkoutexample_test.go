//go:build linux

package e2e_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// checkoutForm is one form of examples/checkout. command has the flags that start the group GROUP.
type checkoutForm struct{ needs, folder, command string }

var (
	pythonCheckout   = checkoutForm{python, "python", "--command GROUP.py"}
	gunicornCheckout = checkoutForm{"gunicorn", "python", "--command start-gunicorn --arg GROUP:app"}
	nodeCheckout     = checkoutForm{"node", "node", "--command GROUP.mjs"}
)

// deploy deploys both groups as the example's README does, with further flags.
func (form checkoutForm) deploy(f *fleet, p *cardProvider, flags string) {
	folder := form.withFewAttempts(f.t)
	command := func(group string) string { return strings.ReplaceAll(form.command, "GROUP", group) + " " + flags }

	f.reachesNewestLevel()
	deployTurns(f, "billing", folder, command("billing")+" --path-prefix /customers --handles groups --senders checkout")
	deployTurns(f, "checkout", folder, command("checkout")+" --path-prefix /orders --handles tasks --env PAYMENTS_URL="+p.url)
}

// withFewAttempts returns a copy of the form's folder whose task has chargeAttempts. With the default, an order would take nine
// minutes to become uncertain.
func (form checkoutForm) withFewAttempts(t testing.TB) string {
	folder := t.TempDir()
	must(t, os.CopyFS(folder, os.DirFS("../examples/checkout/"+form.folder)))

	name := filepath.Join(folder, map[string]string{"python": "checkout.py", "node": "checkout.mjs"}[form.folder])
	text, err := os.ReadFile(name)
	must(t, err)
	taskList := regexp.MustCompile(`tasks"?: \[\{`)
	if !taskList.Match(text) {
		t.Fatalf("%s starts no task", name)
	}
	must(t, os.WriteFile(name, taskList.ReplaceAll(text, fmt.Appendf(nil, `$0"attempts": %d, `, chargeAttempts)), 0))
	return folder
}

func deployTurns(f *fleet, group, folder, flags string) {
	f.t.Helper()
	f.cli(append([]string{"deploy", group, folder, "--shard-key", "path:2", "--turns", "--bake", "1s"}, strings.Fields(flags)...)...)
	f.settled(group+"-data", len(f.nodes))
}

// askNode sends a request to a node's proxy, and returns the status and the body of its response. One with a body is a POST,
// whose Idempotency-Key follows from its path.
func askNode(ctx context.Context, n *node, path, body string) (status int, text string, err error) {
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}
	req, err := http.NewRequestWithContext(ctx, method, "http://"+n.traffic()+path, strings.NewReader(body))
	if err != nil {
		return 0, "", err
	}
	req.Close = true // net/http would repeat the request unseen on a connection that it reuses
	if body != "" {
		req.Header.Set("Content-Type", "application/json")
		req.Header.Set("Idempotency-Key", path)
	}

	resp, err := (&http.Client{Timeout: 3 * settleDeadline}).Do(req)
	if err != nil {
		return 0, "", err
	}
	got, err := readAll(resp.Body, nil)
	return resp.StatusCode, string(got), err
}

// orderAtOnce posts the bodies side by side, body n to the prefix and n. It returns the outcome in each response.
func orderAtOnce(f *fleet, prefix string, bodies []string) []string {
	outcomes := make([]string, len(bodies))
	var clients sync.WaitGroup
	for n, body := range bodies {
		clients.Go(func() {
			status, text, err := askNode(f.t.Context(), f.nodes[0], fmt.Sprint(prefix, n), body)
			if err != nil || json.Unmarshal([]byte(text), &outcomes[n]) != nil {
				f.t.Errorf("order %d: status %d: %s (%v)", n, status, text, err)
			}
		})
	}
	clients.Wait()
	return outcomes
}

// awaitBody waits until the response to a GET has a part, ignoring spaces.
func awaitBody(f *fleet, path, part string) {
	f.t.Helper()
	eventually(f.t, settleDeadline, part+" in "+path, func() error {
		status, text, err := askNode(f.t.Context(), f.nodes[0], path, "")
		if err == nil && !strings.Contains(strings.ReplaceAll(text, " ", ""), part) {
			return fmt.Errorf("status %d: %s", status, text)
		}
		return err
	})
}

// TestCheckoutExample gives each form of the example more orders at once than gunicorn has threads, with default settings.
func TestCheckoutExample(t *testing.T) {
	t.Parallel()
	full(t)
	cases := []struct {
		behavior cardBehavior
		outcome  string
		charges  int
	}{
		{cardIsAccepted, "paid", 1},
		{cardIsDeclined, "declined", 0},
		{cardIsSlow, "paid", 1},
		{cardFailsOnce, "paid", 1},
		{cardLosesAResponse, "paid", 1},
		{cardAlwaysFails, "uncertain", 0},
		{cardLosesAllResponses, "uncertain", 1},
	}
	cases = slices.Repeat(cases, 6)

	for name, form := range map[string]checkoutForm{"python": pythonCheckout, "gunicorn": gunicornCheckout, "node": nodeCheckout} {
		t.Run(name, func(t *testing.T) {
			tier.RequireProgram(t, form.needs)
			f, p := running(t, 1, "--allow-artifacts"), startCardProvider(t, "127.0.0.1")
			form.deploy(f, p, "--check-http /healthz")

			var bodies []string
			for _, c := range cases {
				bodies = append(bodies, fmt.Sprintf(`{"customer": "anna", "total": %d}`, c.behavior.total()))
			}

			invoices, total := 0, 0
			for n, outcome := range orderAtOnce(f, "/orders/", bodies) {
				if got := p.recordOf(fmt.Sprint(n)); outcome != cases[n].outcome || len(got.charges) != cases[n].charges {
					t.Errorf("order %d is %q after %+v, want %+v", n, outcome, got, cases[n])
				}
				if outcome == "paid" {
					invoices++
					total += cases[n].behavior.total()
				}
			}
			awaitBody(f, "/customers/anna", fmt.Sprintf(`{"invoices":%d,"total":%d}`, invoices, total))

			if status, text, err := askNode(t.Context(), f.nodes[0], "/orders/bad", `{"customer": "", "total": 5}`); status != http.StatusBadRequest {
				t.Errorf("an order without a customer got %d %s (%v)", status, text, err)
			}
		})
	}
}

// TestCheckoutOfAShopWithStock places orders through a shop that reserves items, charges, mails, and gets its invoices' numbers
// from another group.
func TestCheckoutOfAShopWithStock(t *testing.T) {
	t.Parallel()
	full(t)
	tier.RequireProgram(t, "node")
	f, p := running(t, 1, "--allow-artifacts"), startCardProvider(t, "127.0.0.1")
	f.reachesNewestLevel()
	deployTurns(f, "billing", "testdata/realshop", "--command billing.mjs --path-prefix /accounts --handles groups --senders shop")
	deployTurns(f, "shop", "testdata/realshop", "--command shop.mjs --path-prefix /api --handles tasks --handles groups --senders billing --env PAYMENTS_URL="+p.url)

	for _, item := range []string{"item-tea", "item-cup"} {
		if status, text, err := askNode(t.Context(), f.nodes[0], "/api/"+item, `{"stock": 10}`); status != http.StatusOK {
			t.Fatalf("stocking %s: %d %s (%v)", item, status, text, err)
		}
	}

	cases := []struct {
		behavior      cardBehavior
		item, outcome string
	}{
		{cardIsAccepted, "item-cup", "paid"},
		{cardIsSlow, "item-cup", "paid"},
		{cardFailsOnce, "item-cup", "paid"},
		{cardLosesAResponse, "item-cup", "paid"},
		{cardIsDeclined, "item-cup", "declined"},
		{cardLosesAllResponses, "item-cup", "payment unavailable"},
		{cardIsAccepted, "item-pot", "sold out"},
	}
	var bodies []string
	for _, c := range cases {
		bodies = append(bodies, fmt.Sprintf(`{"customer": "anna", "items": ["item-tea", %q], "total": %d}`, c.item, c.behavior.total()))
	}

	for n, outcome := range orderAtOnce(f, "/api/order-", bodies) {
		order := fmt.Sprint("order-", n)
		if outcome != cases[n].outcome {
			t.Fatalf("%s is %q, want %+v", order, outcome, cases[n])
		}

		kept := 0
		if outcome == "paid" {
			kept = 1
			awaitBody(f, "/api/"+order, `"invoice":"anna-`)
		}
		awaitBody(f, "/api/list-anna", fmt.Sprintf(`"orders/%s":%q`, order, strings.ReplaceAll(outcome, " ", "")))
		eventually(t, settleDeadline, "the calls of "+order, func() error { return p.recordOf(order).checkSettled(kept) })
	}

	awaitBody(f, "/accounts/anna", `"invoices":4}`)
	awaitBody(f, "/api/item-tea", `{"stock":6}`)
	awaitBody(f, "/api/item-cup", `{"stock":6}`)
	awaitBody(f, "/api/list-open", `"values":{}`)
}

// checkSettled passes if an order has one mail, and so many charges that no void has undone.
func (c cardRecord) checkSettled(charges int) error {
	kept := slices.DeleteFunc(slices.Clone(c.charges), func(id string) bool { return slices.Contains(c.voids, id) })
	if len(kept) != charges {
		return fmt.Errorf("the provider has %+v", c)
	}
	if len(c.mails) != 1 {
		return errors.New("it has not exactly one mail")
	}
	return nil
}
