package diagnosis_test

import (
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

func TestMaintenanceIsAWarning(t *testing.T) {
	c := newCluster(t)
	c.Must(fsm.StartMaintenance{Group: "web"})
	c.expect("group_in_maintenance web")

	c.Must(fsm.EndMaintenance{Group: "web"})
	c.expect()
}

func TestInternalServiceWithoutAPrivateNode(t *testing.T) {
	c := newCluster(t)
	c.in.Explain = func(string) diagnosis.Explanation { return diagnosis.Explanation{Unplaced: 1} }
	report := func(name string, isPrivate bool) {
		c.Node(fsm.Node{Name: name, Traffic: name + ":7780", PrivateInstances: &isPrivate})
	}

	c.Group("db", &fsm.Service{Internal: &fsm.InternalListener{}})
	report("n1", false)
	report("n2", false)
	c.expect("public_address n1", "public_address n2") // n3 has not reported yet

	report("n3", false)
	c.Must(fsm.SetDesired{Group: "db", To: 1})
	c.pass(time.Minute)
	c.expect("no_private_node db", "no_private_node web", "public_address n1", "public_address n2", "public_address n3")

	report("n3", true)
	c.expect("no_capacity db", "public_address n1", "public_address n2")
}

func TestAnInstanceKeepsItsPublicAddressAfterItsNodeHasMoved(t *testing.T) {
	c := newCluster(t)
	c.Node(fsm.Node{Name: "n1", Traffic: "n1:7780", PrivateInstances: new(true)})
	c.Run("web", "old", "n1", "203.0.113.1:8080", fsm.Healthy)
	contains(t, c.findingWith("public_address").Message, "old at 203.0.113.1:8080")

	c.fail("old", "exited")
	isPublicAddress := func(p client.StatusProblem) bool { return p.Code == "public_address" }
	if slices.ContainsFunc(c.diagnose().Warnings, isPublicAddress) {
		t.Error("the warning outlasts the instance")
	}
}

func TestLinkToAMissingService(t *testing.T) {
	c := newCluster(t)
	c.Group("db", &fsm.Service{Internal: &fsm.InternalListener{}})
	c.Must(fsm.PutTemplate{Template: fsm.Template{Name: "app", Driver: "process", Command: fsm.SampleCommand, Links: []fsm.Link{{Group: "db"}}}},
		fsm.PutGroup{Group: fsm.Group{Name: "app", Template: "app"}})
	c.expect()

	db, _ := c.State().Groups.Get("db")
	db.Service = nil // which every command refuses; nobody else reads this state
	c.expectHint("link_missing", "deploy db with --internal")
}

func TestARefusedCallerIsNamedUntilItHasALink(t *testing.T) {
	c := newCluster(t)
	c.Group("db", &fsm.Service{Internal: &fsm.InternalListener{}})
	c.Group("blog", nil)
	c.Must(fsm.PutTemplate{Template: fsm.Template{Name: "app", Driver: "process", Command: fsm.SampleCommand, Links: []fsm.Link{{Group: "db"}}}},
		fsm.PutGroup{Group: fsm.Group{Name: "app", Template: "app"}})

	r := c.in.Reports["n2"]
	r.Unlinked = map[string][]string{"blog": {"db"}, "app": {"db"}, "deleted": {"db"}}
	c.in.Reports["n2"] = r
	contains(t, c.expect("caller_unlinked blog")[0].Hint, "paceline deploy blog --link db")
}

func TestARefusedCallerIsReported(t *testing.T) {
	c := newClusterAt(t, fsm.OldestLevel)
	c.Group("db", &fsm.Service{Internal: &fsm.InternalListener{}})
	c.Group("cache", &fsm.Service{Internal: &fsm.InternalListener{}})
	c.Group("blog", nil)

	for node, services := range map[string][]string{"n1": {"db"}, "n2": {"cache", "db"}} {
		r := c.in.Reports[node]
		r.Unlinked = map[string][]string{"blog": services}
		c.in.Reports[node] = r
	}

	found := c.expect("caller_unlinked blog")[0]
	contains(t, found.Message, "is refused")
	contains(t, found.Hint, "paceline deploy blog --link cache --link db")
}

func TestMissingReportsOfNodesWithoutTheSharedListener(t *testing.T) {
	c := newCluster(t)
	c.Node(fsm.Node{Name: "n2", HTTPS: "n2:443"})
	c.Node(fsm.Node{Name: "n3"})
	delete(c.in.Reports, "n2")
	delete(c.in.Reports, "n3")
	if got := c.diagnose().Unreported; !slices.Equal(got, []string{"n2"}) {
		t.Errorf("without an internal service, unreported are %q", got)
	}

	c.Group("db", &fsm.Service{Internal: &fsm.InternalListener{}})
	if got := c.diagnose().Unreported; !slices.Equal(got, []string{"n2", "n3"}) {
		t.Errorf("with an internal service, unreported are %q", got)
	}
}
