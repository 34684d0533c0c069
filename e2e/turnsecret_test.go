//go:build linux

package e2e_test

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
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
	status := forgeTurn(t, f.active("checkout")[0], task)
	if got := p.recordOf("forged"); status != http.StatusForbidden || len(got.charges) != 0 {
		t.Errorf("the forged task got %d after %+v", status, got)
	}
}

func TestOnlyNodesSendTurnsToAProcess(t *testing.T) {
	t.Parallel()
	inCI(t)
	install(t, 2).wantOnlyRealTurns(`command: "@sample"`)
}

func TestOnlyNodesSendTurnsToAContainer(t *testing.T) {
	t.Parallel()
	inCI(t)
	image, clearUpAfter := importImage(t, `tar -chP --transform 's,.*,paceline,' "$1"`, os.Getenv(binEnv))
	s := install(t, 2, "--docker", "--docker-allow-image", image)
	for _, n := range s.nodes {
		clearUpAfter(n)
	}
	s.wantOnlyRealTurns("image: " + image + ", command: /paceline, args: [sample]")
}

// wantOnlyRealTurns runs one instance of the sample's bank on two nodes. It must accept the turns of both nodes and
// refuse a forged one, also after an upgrade in place.
func (s *installation) wantOnlyRealTurns(program string) {
	s.reachesNewestLevel()
	s.deploy("bank", "turns: true, "+program+", "+patientCheck, 1, durableRoute)
	s.run("keyspace", "update", "bank-data", "--replicas", "1") // or all leaders would follow the instance to its node
	s.settled("bank-data", len(s.nodes))
	instance := s.instances("bank")[0]

	check := func() {
		for _, n := range s.nodes {
			awaitBody(s.fleet, "/accounts/"+s.keyLedBy(n, "bank-data"), fmt.Sprintf(`"instance":%q`, instance.ID))
		}
		if status := forgeTurn(s.t, instance, `{"kind": "request", "method": "GET"}`); status != http.StatusForbidden {
			s.t.Errorf("the forged turn got %d", status)
		}
	}

	check()
	for _, n := range s.nodes {
		s.awaitExit(s.upgrade(n).PreviousPID)
	}
	check()

	if now := s.instances("bank"); len(now) != 1 || now[0].Incarnation != instance.Incarnation {
		s.t.Errorf("the instance %+v has become %+v", instance, now) // a new start would get a new secret
	}
}

// keyLedBy returns a key whose stored shard a node leads, so that this node sends the key's turns.
func (f *fleet) keyLedBy(n *node, keyspace string) (key string) {
	api := f.any()
	eventually(f.t, settleDeadline, "a key at "+n.name, func() error {
		key = rand.Text()
		shard, err := api.LookupKey(f.t.Context(), keyspace, key)
		if err == nil && shard.Node != n.name {
			return fmt.Errorf("the shard is %+v", shard)
		}
		return err
	})
	return key
}

// forgeTurn posts a turn without a secret to the port of an instance, and returns the status of the response.
func forgeTurn(t *testing.T, i fsm.Instance, turn string) int {
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+i.Address, strings.NewReader(turn))
	must(t, err)
	resp, err := (&http.Client{Timeout: settleDeadline}).Do(req)
	must(t, err)
	must(t, resp.Body.Close())
	return resp.StatusCode
}
