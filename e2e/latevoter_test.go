//go:build linux

package e2e_test

import (
	"bytes"
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// TestLateVoterReportsLostChanges reverts one voter's disk while another was away, and starts the third too late.
func TestLateVoterReportsLostChanges(t *testing.T) {
	t.Parallel()
	inCI(t)
	receiver := &webhookReceiver{}
	server := httptest.NewServer(receiver)
	defer server.Close()

	f := running(t, 3, "--hold-feature-level", "13")
	f.reachesLevel(13)
	good, reverted, away := f.nodes[0], f.nodes[1], f.nodes[2]
	_, err := f.any().PutSecret(t.Context(), "hook", []byte(server.URL))
	must(t, err)
	_, err = f.any().PutNotifier(t.Context(), fsm.Notifier{Name: "ops", URLSecret: "hook"})
	must(t, err)
	f.cli("token", "create", "ci", "--role", "viewer")
	f.equalStates()

	reverted.kill()
	image := filepath.Join(t.TempDir(), "image")
	must(t, exec.Command("cp", "-a", reverted.dir, image).Run())
	reverted.start()
	f.whole()

	away.kill()
	const password = "not-in-any-file"
	c := f.client(good)
	must(t, c.DeleteToken(t.Context(), "ci"))
	_, err = c.PutSecret(t.Context(), "db", []byte(password))
	must(t, err)
	mustPut(t, c, "later", "1")

	good.kill()
	reverted.kill()
	must(t, os.RemoveAll(reverted.dir))
	must(t, exec.Command("cp", "-a", image, reverted.dir).Run())
	reverted.start()
	away.start()
	f.leaderAmong(reverted, away)
	good.start()

	const names = "revocations that are undone: token ci; changes that are undone: secret db, template later"
	if found := f.awaitFinding("changes_lost", good.name, "node acknowledge"); !strings.Contains(found.Message, names) {
		t.Errorf("status says: %s", found.Message)
	}
	f.whole()
	f.equalStates()

	saved, err := filepath.Glob(filepath.Join(good.dir, "log.set-aside", "*", "*"))
	if err != nil || len(saved) == 0 {
		t.Fatalf("no files were saved: %v", err)
	}
	for _, file := range saved {
		if text, err := os.ReadFile(file); err != nil || bytes.Contains(text, []byte(password)) {
			t.Errorf("%s has the secret, or cannot be read: %v", file, err)
		}
	}

	good.term()
	good.start()
	f.whole()
	f.awaitFinding("changes_lost", good.name, "node acknowledge")
	if tier.Includes(tier.Nightly) { // a notification waits for a minute
		event := receiver.await(t, &receiver.accepted, "firing changes_lost "+good.name)
		if !strings.Contains(event.Message, names) {
			t.Errorf("the notification says: %s", event.Message)
		}
	}

	_, err = f.client(away).AcknowledgeLoss(t.Context(), good.name)
	must(t, err)
	eventually(t, settleDeadline, "the end of the finding, and its record", func() error {
		st, err := f.any().Status(t.Context())
		if err != nil {
			return err
		}
		isReported := slices.ContainsFunc(st.Problems, func(p client.StatusProblem) bool { return p.Code == "changes_lost" })
		if trail := f.cli("audit", "list", "-o", "json"); isReported || !strings.Contains(trail, "acknowledge-loss") {
			return fmt.Errorf("the status has %+v, and the audit trail %s", st.Problems, trail)
		}
		return nil
	})
}
