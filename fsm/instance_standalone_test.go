package fsm_test

import (
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// goldenStandalone launches an instance of a template without a group, and stops it.
func goldenStandalone(t *testing.T, index uint64) fsm.LogEntry {
	return entryOf(t, index,
		fsm.RegisterNode{Node: fsm.Node{Name: "alone", Incarnation: 1}},
		fsm.PutTemplate{Template: fsm.Template{Name: "alone", Driver: "process", Command: fsm.SampleCommand}},
		fsm.LaunchStandalone{Template: "alone", Group: "alone-1", ID: "01ALONE", Node: "alone", Environment: map[string]string{"A": "b"}},
		fsm.StopInstances{Instances: []string{"01ALONE"}, DeleteStandalone: true},
	)
}

func TestAStandaloneGroupEndsWithItsInstance(t *testing.T) {
	stop := fsm.StopInstances{Instances: []string{"i1"}, DeleteStandalone: true}
	put := func(maxSize int) fsm.Command {
		return fsm.PutGroup{Group: fsm.Group{Name: "web-1", Template: "web", MaxSize: maxSize, Desired: 1}}
	}
	crash := fsm.ReportInstances{Node: "n1", NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: "i1", State: fsm.Failed}}}
	replace := fsm.LaunchInstances{Group: "web-1", Term: fsmtest.Term, Launches: []fsm.Launch{{ID: "i2", Node: "n1"}}}
	keyspace := fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "rooms", Owners: "web-1"}}
	policy := fsm.PutPolicy{Policy: fsm.Policy{Group: "web-1", Name: "load", Type: "target", Metric: "cpu", Target: 80}}
	command := fsm.RunSpec{Command: []string{"/task"}}
	cron := taskCron()
	cron.Group = "web-1"

	for name, tt := range map[string]struct {
		commands  []fsm.Command
		isDeleted bool
	}{
		"a user stops it":                       {[]fsm.Command{stop}, true},
		"a user stops it twice":                 {[]fsm.Command{stop, stop}, true},
		"the cluster stops it":                  {[]fsm.Command{fsm.StopInstances{Instances: []string{"i1"}, Term: fsmtest.Term}}, false},
		"it has crashed":                        {[]fsm.Command{crash, stop}, true},
		"it has crashed, and has a replacement": {[]fsm.Command{crash, replace, stop}, false},
		"the group was put unchanged":           {[]fsm.Command{put(1), stop}, true},
		"the group was updated":                 {[]fsm.Command{put(2), stop}, false},
		"it owns a keyspace":                    {[]fsm.Command{keyspace, stop}, false},
		"it has a policy":                       {[]fsm.Command{policy, stop}, false},
		"it has a cron":                         {[]fsm.Command{fsm.PutCron{Cron: cron}, stop}, false},
		"a command runs in it":                  {[]fsm.Command{fsm.StartRun{Group: "web-1", RunSpec: command}, stop}, false},
	} {
		c := fsmtest.New()
		c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
		c.Node(fsm.Node{Name: "n1", Incarnation: 1})
		c.Template()
		c.Must(fsm.LaunchStandalone{Template: "web", Group: "web-1", ID: "i1", Node: "n1", ChosenAt: c.State().Revision()})
		c.Must(tt.commands...)

		if g, _ := c.State().Groups.Get("web-1"); g.Deleting != tt.isDeleted {
			t.Errorf("%s: the group is being deleted: %t", name, g.Deleting)
		}
	}
}
