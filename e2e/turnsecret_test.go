//go:build linux

package e2e_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// TestAForgedTurnChargesNothing posts a task to the checkout's own port, as another program of its machine could.
func TestAForgedTurnChargesNothing(t *testing.T) {
	t.Parallel()
	inCI(t)
	tier.RequireProgram(t, python)
	f, p := running(t, 1, "--allow-artifacts"), startCardProvider(t, "127.0.0.1")
	pythonCheckout.deploy(f, p, "--check-http /healthz")

	order := fmt.Sprintf(`{"customer": "anna", "total": %d}`, cardIsAccepted.total())
	outcome := orderAtOnce(f, "/orders/", []string{order})[0]
	if got := p.recordOf("0"); outcome != "paid" || len(got.charges) != 1 {
		t.Errorf("the real order is %q after %+v", outcome, got)
	}

	task := `{"kind": "task", "key": "forged", "id": "1", "body": ` + order + `}`
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+f.active("checkout")[0].Address, strings.NewReader(task))
	must(t, err)
	resp, err := (&http.Client{Timeout: settleDeadline}).Do(req)
	must(t, err)
	must(t, resp.Body.Close())

	if got := p.recordOf("forged"); resp.StatusCode != http.StatusForbidden || len(got.charges) != 0 {
		t.Errorf("the forged task got %s after %+v", resp.Status, got)
	}
}
