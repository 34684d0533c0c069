package permit_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling/deploy/permit"
)

func TestWhatANodeRefuses(t *testing.T) {
	node := &fsm.Node{Drivers: []string{"process", "docker"}, Allows: &fsm.NodeAllows{
		Programs: []string{"/opt/apps/", "/usr/bin/ruby"}, Environment: []string{"RUBYOPT"}, Images: []string{"shop/", "redis"}, Networks: []string{"backend"},
	}}
	for _, c := range []struct {
		template fsm.Template
		refused  string
	}{
		{fsm.Template{Driver: "docker", Image: "shop/web:1", SecurityGroups: []string{"backend"}, Container: &fsm.Container{User: "1000:0"}}, ""},
		{fsm.Template{Driver: "docker", Image: "library/redis:7"}, ""},
		{fsm.Template{Driver: "docker", Image: "shopping/web"}, "image shopping/web"},
		{fsm.Template{Driver: "docker", Image: "redis", Container: &fsm.Container{User: "00"}}, "root"},
		{fsm.Template{Driver: "docker", Image: "redis", SecurityGroups: []string{"other"}}, "network other"},
		{fsm.Template{Driver: "docker", Artifact: "sha256:1"}, "uploaded"},
		{fsm.Template{Driver: "webhook"}, "webhook driver"},
		{fsm.Template{Driver: "process", Command: fsm.SampleCommand}, ""},
		{fsm.Template{Driver: "process", Command: "/opt/apps/web"}, ""},
		{fsm.Template{Driver: "process", Command: "/bin/ruby", AllowedEnv: []string{"RUBYOPT"}}, ""},
		{fsm.Template{Driver: "process", Command: "/opt/apps2/web"}, "command"},
		{fsm.Template{Driver: "process", Command: "/usr/bin/ruby", AllowedEnv: []string{"LD_PRELOAD"}}, "LD_PRELOAD"},
	} {
		r, refuses := permit.Refuses(node, &c.template)
		if refuses != (c.refused != "") || !strings.Contains(r.Reason, c.refused) {
			t.Errorf("%+v: got %q, want %q", c.template, r.Reason, c.refused)
		}
		if _, refuses := permit.Refuses(&fsm.Node{}, &c.template); refuses {
			t.Errorf("%+v is refused by a node that has not reported its flags", c.template)
		}
	}
}

func TestAGroupIsUnlaunchableOnlyIfAllItsNodesRefuse(t *testing.T) {
	c := fsmtest.New()
	for name, images := range map[string][]string{"strict": nil, "trusting": {permit.All}} {
		c.Must(fsm.RegisterNode{Node: fsm.Node{Name: name, Zone: name, Incarnation: 1, Drivers: []string{"docker"}, Allows: &fsm.NodeAllows{Images: images}}})
	}

	template := &fsm.Template{Driver: "docker", Image: "nginx"}
	for zones, want := range map[string]string{"strict": "node strict does not allow image nginx", "strict trusting": "", "nowhere": ""} {
		if why, _ := permit.Unlaunchable(c.State(), &fsm.Group{Name: "web", Zones: strings.Fields(zones)}, template); why != want {
			t.Errorf("in %s: got %q, want %q", zones, why, want)
		}
	}
}

func TestAPublicNodeRefusesAllButMachines(t *testing.T) {
	for name, c := range map[string]struct {
		isPrivate *bool
		driver    string
		want      bool
	}{
		"a process":        {new(false), "process", true},
		"a container":      {new(false), fsm.DriverDocker, true},
		"a machine":        {new(false), fsm.DriverWebhook, false},
		"a private node":   {new(true), "process", false},
		"not yet reported": {nil, "process", false},
	} {
		cluster := fsmtest.New()
		cluster.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.OldestLevel})
		cluster.Must(fsm.RegisterNode{Node: fsm.Node{Name: "n1", Incarnation: 1, Drivers: []string{c.driver}, PrivateInstances: c.isPrivate}})

		_, remedy := permit.Unlaunchable(cluster.State(), &fsm.Group{Name: "web"}, &fsm.Template{Driver: c.driver})
		if strings.Contains(remedy, "paceline network setup") != c.want {
			t.Errorf("%s: got %q, want a refusal: %t", name, remedy, c.want)
		}
	}
}

// A node that is not root does not start with --instance-user, nor with both --docker and --allow.
func TestTheRemedyForAMissingDriverNamesTheDropIn(t *testing.T) {
	for has, wanted := range map[string]string{"docker": "process", "process": "docker"} {
		node := &fsm.Node{Drivers: []string{has}, Allows: &fsm.NodeAllows{}}
		r, _ := permit.Refuses(node, &fsm.Template{Driver: wanted})
		namesIsolation := strings.Contains(r.Flags, "--allow-unconfined")
		if !strings.Contains(r.Flags, "root.conf") || namesIsolation != (wanted == "process") {
			t.Errorf("for the %s driver: %q", wanted, r.Flags)
		}
	}
}
