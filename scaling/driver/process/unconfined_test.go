//go:build linux

package process_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/process"
)

func TestRequiredConfinementRefusesOnlyNewInstances(t *testing.T) {
	n := open(t, func(c *process.Config) { c.Private = []string{filepath.Dir(c.Dir)} }) // its user can write to the parent
	old := n.serve(t, "old")
	must(t, n.Ping(t.Context()))

	n.cfg.RequireConfinement = true
	n.reopen(t)

	_, err := n.Start(t.Context(), sample("new", "serve"))
	for call, err := range map[string]error{"Start": err, "Prefetch": n.Prefetch(t.Context(), sample("new")), "Ping": n.Ping(t.Context())} {
		if fsm.KindOf(err) != fsm.Unavailable || !strings.Contains(err.Error(), "--allow-unconfined") {
			t.Errorf("%s: got %v", call, err)
		}
	}
	if _, err := os.Stat(filepath.Join(n.cfg.Dir, "new")); err == nil {
		t.Error("the refused instance has a directory")
	}

	if adopted := n.run(t, sample("old", "serve")); adopted.PID != old.PID || adopted.Phase != driver.Running {
		t.Errorf("the instance was %+v, and is %+v", old, adopted)
	}
}
