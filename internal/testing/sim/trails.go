package sim

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/pacelinehq/paceline/client"
)

// checkTrails waits until every node has the whole audit trail: as many records as the
// log gives, and the same ones.
func (w *World) checkTrails(ctx context.Context) {
	why := "no node answers"
	for pause(ctx, convergeEvery) == nil {
		for _, m := range w.remaining() {
			trail := m.trail()
			if trail == nil {
				continue
			}
			if w.opt.Bug == BugForgedTrail {
				w.forge(m)
			}
			report, err := trail.Verify(ctx)
			if err != nil {
				why = err.Error()
				break
			}
			if why = w.trailFault(report); why == "" {
				return
			}
			break
		}
	}
	w.violate("audit trail", "it is not the same on all nodes: %s", why)
}

// trailFault returns what is wrong with the nodes' trails, "" for nothing.
func (w *World) trailFault(r *client.AuditReport) string {
	want := w.checker.audited()
	for _, n := range r.Nodes {
		if n.Lacks > 0 || n.Begin != 1 || n.Records != want {
			return fmt.Sprintf("%s has %d records from index %d, and lacks %d indexes; the log gives %d records", n.Node, n.Records, n.Begin, n.Lacks, want)
		}
	}
	if !r.OK() || len(r.Nodes) != len(w.remaining()) {
		return fmt.Sprintf("%+v", *r)
	}
	return ""
}

// forge plants a record that says something else.
func (w *World) forge(m *machine) {
	files, err := filepath.Glob(filepath.Join(w.dir, m.name, "0*.jsonl"))
	if err != nil || len(files) == 0 {
		return
	}
	data, err := os.ReadFile(files[0])
	if err == nil {
		err = os.WriteFile(files[0], bytes.Replace(data, []byte(`"via":"n`), []byte(`"via":"m`), 1), 0o600)
	}
	if err != nil {
		w.violate("simulation", "a trail cannot be forged: %v", err)
	}
}
