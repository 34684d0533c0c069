//go:build linux

package e2e_test

import (
	"bytes"
	"context"
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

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

	f := running(t, 3, "--hold-feature-level", fmt.Sprint(fsm.OldestLevel))
	f.reachesLevel(fsm.OldestLevel)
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
	mustPut(t, f.client(good), "last", "1")
}

// TestLateVoterWinsAColdStart starts three voters together, after two have written far more than the third has entries. The
// third has the higher term, so the two lose their changes, and neither can be admitted without the other.
func TestLateVoterWinsAColdStart(t *testing.T) {
	full(t)
	t.Parallel()
	f := running(t, 3)
	f.reachesNewestLevel()
	late, reverted, away := f.nodes[0], f.nodes[1], f.nodes[2]
	mustPut(t, f.any(), "shared", "1")
	f.equalStates()

	reverted.kill()
	image := filepath.Join(t.TempDir(), "image")
	must(t, exec.Command("cp", "-a", reverted.dir, image).Run())
	reverted.start()
	f.whole()

	away.kill()
	for range 8 { // each election raises the term
		leader := f.leaderAmong(late, reverted)
		leader.kill()
		leader.start()
	}
	f.leaderAmong(late, reverted)
	mustPut(t, f.client(late), "late", "1")
	late.kill()
	reverted.kill()

	must(t, os.RemoveAll(reverted.dir))
	must(t, exec.Command("cp", "-a", image, reverted.dir).Run())
	reverted.start()
	away.start()
	writeUntilCompacted(t, f.client(f.leaderAmong(reverted, away)), reverted, away)
	reverted.kill()
	away.kill()

	began := time.Now()
	f.startAll()
	eventually(t, 30*time.Second, "a write after the cold start", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		_, err := put(ctx, f.any(), "after", "1")
		return err
	})
	t.Logf("the first write was accepted %s after the start", time.Since(began).Round(100*time.Millisecond))

	f.whole()
	f.equalStates()
	for _, n := range []*node{reverted, away} {
		must(t, n.prints([]string{"template", "get", "late"}, "late"))
		f.awaitFinding("changes_lost", n.name, "node acknowledge")
		mustPut(t, f.client(n), "last", n.name)
	}
}

// writeUntilCompacted makes enough changes for a snapshot, and waits until the nodes have shortened their logs. The wal
// store brings deleted entries back at a start until their segment is gone.
func writeUntilCompacted(t *testing.T, c *client.Client, nodes ...*node) {
	t.Helper()
	padding := strings.Repeat("x", 1000)
	for k := range 8400 {
		args := append(slices.Repeat([]string{padding}, 5), fmt.Sprint(k))
		_, err := c.PutTemplate(t.Context(), fsm.Template{Name: "other", Driver: "process", Command: fsm.SampleCommand, Args: args})
		must(t, err)
	}

	eventually(t, 2*time.Minute, "shorter logs", func() error {
		for _, n := range nodes {
			snapshots, _ := filepath.Glob(filepath.Join(n.dir, "raft", "snapshots", "*[0-9]")) // the patterns are valid
			first, _ := filepath.Glob(filepath.Join(n.dir, "raft", "wal", "*00001.seg"))
			if len(snapshots) == 0 || len(first) > 0 {
				return fmt.Errorf("%s has the snapshots %v and the first segment %v", n.name, snapshots, first)
			}
		}
		return nil
	})
}
