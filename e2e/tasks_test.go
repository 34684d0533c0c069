//go:build linux

package e2e_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// gatedTask starts a task that waits for the gate of gatedHandler.
const gatedTask = `{"reply": {"tasks": [{"name": "charge", "body": "wait", "attempts": 1, "timeout": 600}]}}`

// The tasks outlast the alarms' timeout, and the time after which a stored shard's leader follows its owner.
func TestADeployLetsTasksFinish(t *testing.T) {
	t.Parallel()
	inCI(t)
	g := startGated(t, 3, 2, "handles: [tasks], stop: {timeout: 1s}, ", "timeout: 2s")
	g.run("group", "update", "app", "--task-concurrency", "16")
	const keys = 8
	for n := range keys {
		g.post(fmt.Sprint(n), gatedTask)
	}
	g.awaitRuns(2 * keys)
	if list := g.run("durable", "tasks", "app", "0"); !strings.Contains(list, "attempt 1 of 1") {
		t.Errorf("the key's tasks are %s", list)
	}

	old := g.ids("app")
	g.run("group", "restart", "app", "--detach")
	eventually(t, 4*settleDeadline, "the drain of an old instance", func() error {
		status, err := g.any().GroupStatus(t.Context(), "app")
		if err != nil {
			return err
		}
		for _, i := range status.Instances {
			if slices.Contains(old, i.ID) && i.State == fsm.Draining && time.Since(i.Since) > 40*time.Second {
				return nil
			}
		}
		return fmt.Errorf("none of %v has drained for 40 s", old)
	})

	g.write("programs/open", "")
	for n := range keys {
		g.awaitTurn(fmt.Sprint(n))
		if _, values, _ := askApp(g.installation, "GET", fmt.Sprint("/keys/", n), ""); !strings.Contains(values, "paid") {
			t.Errorf("key %d has %s", n, values)
		}
	}
	if runs := g.runs(); len(runs) != 3*keys {
		t.Errorf("the runs are %q", runs)
	}
}
