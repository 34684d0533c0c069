package proxy_test

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/routing/proxy"
)

// newPlanner returns a proxy that does not run, so that only the test makes plans.
func newPlanner(t *testing.T, c *cluster) *proxy.Proxy {
	p, err := proxy.New(proxy.Config{Cluster: c, Addr: "127.0.0.1:0", Zone: "a"})
	must(t, err)
	t.Cleanup(func() { must(t, p.Shutdown(context.Background())) })
	p.Replan()
	return p
}

func TestAPlanFromChangesIsThePlanOfAllGroups(t *testing.T) {
	c := newCluster(t)
	c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel},
		fsm.CloseCluster{Key: make([]byte, ed25519.PublicKeySize), Vault: []byte{1}, DataKey: "k1"})
	p := newPlanner(t, c)
	check := func(after string) {
		t.Helper()
		if differences := p.ReplanBothWays(); len(differences) > 0 {
			t.Fatalf("after %s, the plans differ in %v", after, differences)
		}
	}

	r := rand.New(rand.NewPCG(1, 2))
	service := func(group string) *fsm.Service {
		s := &fsm.Service{Hosts: []string{group + ".test"}, PathPrefix: fmt.Sprint("/v", r.IntN(3))}
		s.Timeouts.Idle = fsm.Duration(time.Duration(1+r.IntN(1000)) * time.Second)
		if r.IntN(2) == 0 {
			s.AllowFrom = []string{"10.0.0.0/8"}
		}
		return s
	}

	for k := range 12 {
		group := fmt.Sprint("g", k)
		c.Group(group, service(group))
		check("a new service")
		c.Run(group, group+"-1", "n1", "127.0.0.1:1", fsm.Healthy)
		check("a new instance")
		c.Must(fsm.StartMaintenance{Group: group})
		check("the start of maintenance")

		switch k % 6 {
		case 0:
			c.Group(group, service(group))
		case 1:
			c.Group(group, nil)
		case 2:
			c.Group("watched", service("watched"))
			c.BeginWatch("watched")
			check("the start of a watch")
			c.AdvanceWatch("watched", fsm.WatchPassed, "")
		case 3:
			c.Node(fsm.Node{Name: group, Zone: "b", API: "127.0.0.1:1"})
		case 4:
			c.Group(group, service(group))
			c.Forget()
		case 5:
			c.Must(fsm.PutSecret{Secret: group, Key: "k1", Sealed: []byte{1}})
			c.Group(group, &fsm.Service{Hosts: []string{group + ".test"}, BasicAuthSecret: group})
			check("a password")
			c.Must(fsm.PutSecret{Secret: group, Key: "k1", Sealed: []byte{2}})
		}
		check(fmt.Sprint("change ", k%6))
	}
}

// The maps of a plan are copied in a few large allocations. Work for each group would allocate for each.
func TestANewServiceAllocatesNothingForOtherGroups(t *testing.T) {
	tier.Require(t, tier.CI)
	allocations := func(groups int) float64 {
		c := newCluster(t)
		create := func() {
			name := fmt.Sprint("g", c.State().Groups.Len())
			c.Group(name, &fsm.Service{Hosts: []string{name + ".test"}})
		}
		for range groups {
			create()
		}

		p := newPlanner(t, c)
		return testing.AllocsPerRun(20, func() {
			create()
			p.Replan()
		})
	}

	few, many := allocations(100), allocations(1000)
	t.Logf("%.0f allocations among 100 groups, %.0f among 1,000", few, many)
	if many > 1.3*few {
		t.Error("a new service allocates more among many groups")
	}
}
