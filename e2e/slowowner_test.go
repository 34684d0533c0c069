//go:build linux

package e2e_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// slowOwner saves for SAVE seconds after SIGTERM, and then exits. It is healthy once it has set its trap.
const slowOwner = `trap 'sleep $SAVE && touch "$DATA/$PACELINE_INSTANCE.saved"; exit' TERM
touch "$DATA/$PACELINE_INSTANCE.ready"
n=0; while [ $((n+=1)) -lt 3000 ]; do sleep 0.2; done`

// TestASlowOwnerSaves stops owners that need longer than their stop timeout, in a scale-in and in a rollout.
// The nightly tier gives them the default timeouts, and 20 s of work.
func TestASlowOwnerSaves(t *testing.T) {
	t.Parallel()
	inCI(t)
	data, err := os.MkdirTemp("", "paceline-saved-") // the instances' user must get in
	must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(data) })
	must(t, os.Chmod(data, 0o777))

	f := running(t, 1, "--allow", "/bin/sh")
	owner := fsm.Template{
		Name: "owner", Driver: "process", Command: "/bin/sh", Args: []string{"-c", slowOwner},
		Environment: map[string]string{"DATA": data, "SAVE": tier.Pick("2", "2", "20")},
		HealthCheck: &fsm.HealthCheck{Type: fsm.CheckExec, Command: []string{"/bin/sh", "-c", `test -e "$DATA/$PACELINE_INSTANCE.ready"`}},
		Stop:        &fsm.Stop{Timeout: fsm.Duration(tier.Pick(time.Second, time.Second, 0))},
	}
	update := fsm.Update{Bake: new(fsm.Duration(100 * time.Millisecond))}
	define(t, f, owner, fsm.Group{Name: "owners", Template: "owner", MinSize: 1, MaxSize: 2, Desired: 2, Update: update})
	f.converged("owners")
	_, err = f.any().PutKeyspace(t.Context(), fsm.Keyspace{Name: "rooms", Owners: "owners", Shards: 8})
	must(t, err)
	f.placed("rooms")
	ids := f.ids("owners")

	f.cli("group", "scale", "owners", "1", "--wait")
	f.placed("rooms")
	f.cli("group", "restart", "owners")
	f.placed("rooms")

	for _, id := range ids {
		if _, err := os.Stat(filepath.Join(data, id+".saved")); err != nil {
			t.Errorf("instance %s was killed before it had saved: %v", id, err)
		}
	}
}
