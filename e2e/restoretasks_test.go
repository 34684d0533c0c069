//go:build linux

package e2e_test

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// TestARestoreChargesNothingAgain lets the work in a backup fall due three times: as usual, after a restore into the same
// cluster, and after one into a new cluster. The keys are paused until the backup is saved, so nothing depends on a clock.
func TestARestoreChargesNothingAgain(t *testing.T) {
	t.Parallel()
	inCI(t)
	tier.RequireProgram(t, python)
	program, err := filepath.Abs("testdata/subscriptions.py")
	must(t, err)

	provider := &chargeLog{t: t, charges: map[string]string{}, round: map[string]string{}}
	server := httptest.NewServer(provider)
	defer server.Close()

	old := backupFleet(t)
	old.reachesNewestLevel()
	d := newDrill(old)
	d.run(old, nil, 0, "cluster recovery-key recovery.key")
	d.run(old, nil, 0, "deploy shop "+program+" --shard-key path:1 --turns --handles tasks --bake 1ms --env PROVIDER="+server.URL)
	d.run(old, nil, 0, "keyspace update shop-data --alarms-paused")
	for _, n := range old.nodes { // each delivers by its own state, which a strong read brings up to date
		eventually(t, settleDeadline, "the pause on "+n.name, func() error {
			_, err := old.client(n).GetKeyspace(t.Context(), "shop-data", client.WithConsistency(client.Strong))
			return err
		})
	}

	const order = `{"tasks": [{"name": "order", "body": 1}]}`
	const charges = 1 + 3 + 1 + 1 + 2
	old.askForReply("task", order)
	old.askForReply("alarm", `{"alarm": 0.1}`)
	old.askForReply("timer", `{"send": [{"to": "timer", "delay": 0.1, "body": `+order+`}]}`)
	old.askForReply("first", `{"send": [{"to": "second", "body": {"send": [{"to": "third", "body": `+order+`}]}}]}`)
	old.askForReply("result", `{"tasks": [{"name": "deposit", "body": 1}]}`)
	d.run(old, nil, 0, "backup save backup")

	const resume = "keyspace update shop-data --alarms-paused=false"
	d.run(old, nil, 0, resume)
	provider.awaitRound(charges, charges)

	d.run(old, nil, 0, "keyspace update shop-data --alarms-paused")
	d.run(old, nil, 0, restoreLine+"backup --only keyspace/shop-data --yes", "the backup's tasks run")
	provider.beginRound()
	d.run(old, nil, 0, resume)
	provider.awaitRound(charges, charges)

	old.killAll()
	for _, n := range old.nodes {
		n.endInstances()
	}

	f := backupFleet(t)
	f.reachesNewestLevel()
	d.run(f, nil, 0, restoreLine+"backup", "the backup's tasks run")
	provider.beginRound()
	d.run(f, nil, 0, resume)
	provider.awaitRound(charges, charges)

	// A new alarm charges the last period once more, with the same name and body.
	provider.beginRound()
	f.askForReply("alarm", `{"values": {"period": 2}, "alarm": 0.1}`)
	provider.awaitRound(1, charges+1)
}

// askForReply has a key's program use a request's body as its reply, once.
func (f *fleet) askForReply(key, reply string) {
	f.t.Helper()
	eventually(f.t, settleDeadline, "a turn of the key "+key, func() error {
		req, err := http.NewRequestWithContext(f.t.Context(), http.MethodPost, "http://"+f.nodes[0].traffic()+"/"+key, strings.NewReader(reply))
		must(f.t, err)
		req.Header.Set("Content-Type", "application/json")
		req.Header.Set("Idempotency-Key", fmt.Sprintf("%x", sha256.Sum256([]byte(reply))))

		resp, err := (&http.Client{Timeout: settleDeadline}).Do(req)
		if err != nil {
			return err
		}
		_ = resp.Body.Close()
		if resp.StatusCode/100 != 2 {
			return fmt.Errorf("the status is %d", resp.StatusCode)
		}
		return nil
	})
}

// chargeLog is a payment provider that records the IDs of its calls.
type chargeLog struct {
	t  *testing.T
	mu sync.Mutex
	// charges has the key, the name and the body of each task by its ID. round has only those since beginRound.
	charges, round map[string]string
}

func (l *chargeLog) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	var call struct{ ID, What string }
	if err := json.NewDecoder(r.Body).Decode(&call); err != nil {
		return // its instance was killed
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	l.charges[call.ID] = call.What
	l.round[call.ID] = call.What
}

func (l *chargeLog) beginRound() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.round = map[string]string{}
}

// awaitRound waits for the calls of so many tasks, and expects a total of IDs in all rounds.
func (l *chargeLog) awaitRound(tasks, total int) {
	l.t.Helper()
	var all map[string]string
	eventually(l.t, 2*settleDeadline, fmt.Sprint(tasks, " charges"), func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		if len(l.round) < tasks || len(l.charges) < total {
			return fmt.Errorf("the provider has got %q", l.round)
		}
		all = maps.Clone(l.charges)
		return nil
	})

	if len(all) != total {
		l.t.Fatalf("the provider has seen %d IDs, want %d: %q", len(all), total, all)
	}
}
