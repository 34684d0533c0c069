package fsm_test

import (
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func TestOnlyAGroupThatIsNewToContainersKeepsImageVolumes(t *testing.T) {
	deploy := func(group string, t fsm.Template) fsm.Command {
		t.Name = group
		return fsm.Deploy{Template: &fsm.PutTemplate{Template: t}, Group: fsm.PutGroup{Group: fsm.Group{Name: group, Template: group, MaxSize: 1}}}
	}
	image := func(name string) fsm.Template { return fsm.Template{Driver: fsm.DriverDocker, Image: name} }
	process := fsm.Template{Driver: "process", Command: fsm.SampleCommand}

	c := &holder{t: t, m: fsm.NewMachine()}
	c.must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.LevelProducts})
	c.must(deploy("old", image("a:1")), deploy("converted", process), fsm.RaiseLevel{To: fsm.LevelDefaults})
	c.must(deploy("old", image("a:2")), deploy("converted", image("a:1")), deploy("process", process))
	c.must(deploy("new", image("a:1")), deploy("new", image("a:2")))

	for group, want := range map[string]bool{"old": false, "process": false, "converted": true, "new": true} {
		if g, _ := c.m.State().Groups.Get(group); g.KeepsImageVolumes != want {
			t.Errorf("group %s has keepsImageVolumes %v", group, g.KeepsImageVolumes)
		}
	}
}
