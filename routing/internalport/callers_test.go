package internalport_test

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/routing"
	"github.com/pacelinehq/paceline/routing/internalport"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// oneCaller is a driver whose instance makes every connection.
type oneCaller struct {
	driver.Driver
	id string
}

var _ driver.CallerFinder = oneCaller{}

func (d oneCaller) FindCaller(context.Context, netip.AddrPort, netip.AddrPort, func(string) bool) string {
	return d.id
}

// withCallers has the internal service store-db, which shop links. Each group has the instance GROUP-1.
func withCallers() *fsmtest.Cluster {
	c := fsmtest.New()
	c.Must(fsm.InitCluster{ID: "c1"}, fsm.RaiseLevel{To: fsm.OldestLevel})
	c.Must(fsm.RegisterNode{Node: fsm.Node{Name: "n1", Incarnation: 1, Drivers: []string{"process"}, PrivateInstances: new(true)}})
	c.Template()

	service := &fsm.Service{Internal: &fsm.InternalListener{Port: dbPort}}
	c.Must(fsm.PutGroup{Group: fsm.Group{Name: "store-db", Template: "web", MaxSize: 1, Project: "store", Service: service}})
	c.Must(fsm.PutTemplate{Template: fsm.Template{Name: "shop", Driver: "process", Command: fsm.SampleCommand, Links: []fsm.Link{{Group: "store-db"}}}})
	c.Must(
		fsm.PutGroup{Group: fsm.Group{Name: "shop", Template: "shop", MaxSize: 1}},
		fsm.PutGroup{Group: fsm.Group{Name: "store-api", Template: "web", MaxSize: 1, Project: "store"}},
		fsm.PutGroup{Group: fsm.Group{Name: "blog", Template: "web", MaxSize: 1}},
		fsm.PutGroup{Group: fsm.Group{Name: "docs-wiki", Template: "web", MaxSize: 1, Project: "docs"}},
	)
	for _, group := range []string{"store-db", "shop", "store-api", "blog", "docs-wiki"} {
		c.Must(fsm.LaunchInstances{Group: group, Term: fsmtest.Term, Launches: []fsm.Launch{{ID: group + "-1", Node: "n1"}}})
	}

	for _, group := range []string{"shop", "blog"} {
		c.Must(fsm.StartRun{Group: group, Command: []string{"/migrate"}})
		c.Must(fsm.PlaceRun{Group: group, Run: 1, Term: fsmtest.Term, ID: group + "-run", Node: "n1"})
	}
	return c
}

func newCallers(c *fsmtest.Cluster, own string, neighbors func(context.Context) string) *internalport.Callers {
	return internalport.NewCallers(internalport.CallersConfig{
		State: c.State, Drivers: []driver.Driver{oneCaller{id: own}}, Log: slog.New(slog.DiscardHandler),
		AskNeighbors: func(ctx context.Context, _ string, _, _ netip.AddrPort) string { return neighbors(ctx) },
	})
}

func refusedByDB(t *testing.T, c *internalport.Callers) (group string) {
	return c.Refused(t.Context(), "store-db", netip.AddrPort{}, netip.AddrPort{})
}

func TestWhomAServiceRefuses(t *testing.T) {
	for name, c := range map[string]struct {
		own, neighbors string
		want           string
	}{
		"its own group":              {own: "store-db-1"},
		"a linked instance":          {own: "shop-1", neighbors: "blog-1"},
		"a linked run":               {own: "shop-run"},
		"a member of its project":    {own: "store-api-1"},
		"no instance":                {},
		"one that the state lacks":   {own: "blog-2"},
		"no link":                    {own: "blog-1", want: "blog"},
		"a run without a link":       {own: "blog-run", want: "blog"},
		"another project":            {own: "docs-wiki-1", want: "docs-wiki"},
		"a neighbor's, with no link": {neighbors: "blog-1", want: "blog"},
		"a neighbor's, with a link":  {neighbors: "shop-1"},
	} {
		callers := newCallers(withCallers(), c.own, func(context.Context) string { return c.neighbors })
		if got := refusedByDB(t, callers); got != c.want {
			t.Errorf("%s: refused %q, want %q", name, got, c.want)
		}
	}
}

func TestACallerIsAdmittedWhenTheSearchTakesTooLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		frozen := func(ctx context.Context) string {
			<-ctx.Done()
			return ""
		}

		callers, began := newCallers(withCallers(), "", frozen), time.Now()
		if got := refusedByDB(t, callers); got != "" || time.Since(began) != time.Second {
			t.Errorf("refused %q after %s", got, time.Since(began))
		}
	})
}

func TestARefusalIsReportedForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		callers := newCallers(withCallers(), "blog-1", nil)
		refusedByDB(t, callers)

		synctest.Sleep(9 * time.Minute)
		if got := callers.Refusals(); len(got) != 1 || !slices.Equal(got["blog"], []string{"store-db"}) {
			t.Errorf("got %v", got)
		}

		synctest.Sleep(time.Minute)
		if got := callers.Refusals(); len(got) > 0 {
			t.Errorf("still reports %v", got)
		}
	})
}

func TestLookupsDoNotPileUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var waiting atomic.Int64
		slow := func(ctx context.Context) string {
			waiting.Add(1)
			<-ctx.Done()
			return "blog-1"
		}
		callers := newCallers(withCallers(), "", slow)

		var wg sync.WaitGroup
		for range 1000 {
			wg.Go(func() { refusedByDB(t, callers) })
		}
		wg.Wait()

		if n := waiting.Load(); n != 256 {
			t.Errorf("%d lookups have waited", n)
		}
		if got := refusedByDB(t, callers); got != "blog" {
			t.Errorf("a later lookup has refused %q", got)
		}
	})
}

func TestRelaysUseTheirOwnAddressWhereItIsOpen(t *testing.T) {
	addr, hasRelayAddr := routing.RelayAddr(internalLoopback)
	if !hasRelayAddr {
		t.Skip("needs Linux")
	}

	for want, open := range map[netip.Addr]map[netip.Addr]string{
		addr:             {internalLoopback: "lo", addr: "lo"},
		internalLoopback: {internalLoopback: "lo"},
	} {
		ports := newPorts("n1", &linkedCluster{Cluster: withCallers()}, &bridgeHost{bridges: open})
		if got := ports.Address(t.Context(), dbPort); got != netip.AddrPortFrom(want, dbPort).String() {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
