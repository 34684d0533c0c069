package fsm_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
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

func applyToNewCluster(t testing.TB, commands ...fsm.Command) fsm.Outcome {
	setup := []fsm.Command{fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.LevelCanaries}, fsm.OnSessions(affinity.RotateSessionKeys{ID: 1, Secret: make([]byte, 16)})}
	out, err := fsm.NewMachine().Apply([]fsm.LogEntry{entryOf(t, 1, append(setup, commands...)...)})
	if err != nil || errors.Join(out[0].Errs...) != nil {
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

// Never change these hashes. Apply checks them, so a version that computes others would refuse
// log entries that the rest of the cluster has applied. A new fact needs a new feature level.
func TestPlanHashesNeverChange(t *testing.T) {
	fleet := func(n int, plan string) fsm.ApplyDescriptions {
		c := routedGroups(1)
		c.Templates[0].Template.HealthCheck = &fsm.HealthCheck{Type: fsm.CheckTCP, Rise: n}
		c.Groups[0].Group.Update.Canary = []int{5}
		c.Policies = []fsm.PutPolicy{{Policy: fsm.Policy{Group: "g0", Name: "p", Type: fsm.PolicyTarget, Metric: "cpu", Target: float64(n) / 3}}}
		c.Keyspaces, c.Plan = []fsm.PutKeyspace{{Keyspace: fsm.Keyspace{Name: "k", Shards: 16, Frozen: n == 2}}}, plan
		return c
	}
	prune := func(plan string, refs ...fsm.Ref) fsm.Command { return fsm.ApplyDescriptions{Delete: refs, Plan: plan} }
	applyToNewCluster(t, fleet(1, "6d56edb25b75"), fleet(2, "0ae641eca259"), fleet(3, "ce137706227d"),
		prune("22546cf974c2", fsm.Ref{Kind: "group", Name: "g0"}, fsm.Ref{Kind: "policy", Name: "g0/p"}, fsm.Ref{Kind: "keyspace", Name: "k"}),
		fsm.RemoveGroup{Group: "g0"}, prune("b523b8ac90af", fsm.Ref{Kind: "template", Name: "web"}))
}
