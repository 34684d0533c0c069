package fsm_test

import (
	"fmt"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

// routedGroups describes a template and n groups, each with a host of its own.
func routedGroups(n int) fsm.ApplyDescriptions {
	c := fsm.ApplyDescriptions{Templates: []fsm.PutTemplate{{Template: fsm.Template{Name: "web", Driver: "process", Command: fsm.SampleCommand}}}}
	for k := range n {
		name := fmt.Sprint("g", k)
		c.Groups = append(c.Groups, fsm.PutGroup{Group: fsm.Group{Name: name, Template: "web", Service: &fsm.Service{Hosts: []string{name}}}})
	}
	return c
}

func applyToNewCluster(t testing.TB, c fsm.ApplyDescriptions) fsm.Outcome {
	e := entryOf(t, 1, fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.LevelCanaries}, fsm.RotateSessionKeys{ID: 1, Secret: make([]byte, 16)}, c)
	out, err := fsm.NewMachine().Apply([]fsm.LogEntry{e})
	if err != nil || out[0].Errs[3] != nil {
		t.Fatal(err, out)
	}
	return out[0]
}

// Nobody can hide a change from the audit trail behind many others.
func TestAuditNamesEveryAppliedResource(t *testing.T) {
	groups := 0
	for _, row := range applyToNewCluster(t, routedGroups(40)).Audit[0].Rows {
		if row.Table == fsm.TableGroups {
			groups++
		}
	}
	if groups != 40 {
		t.Errorf("%d of 40 groups are named", groups)
	}
}

func BenchmarkLargestApply(b *testing.B) {
	for b.Loop() {
		applyToNewCluster(b, routedGroups(fsm.MaxApplied-1))
	}
}
