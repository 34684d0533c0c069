package proxy_test

import (
	"context"
	"iter"
	"net/http"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing"
	"github.com/pacelinehq/paceline/routing/proxy"
)

// stalledWatch is a cluster whose changes reach no watcher, as in the moment after an entry was applied.
type stalledWatch struct {
	routing.Cluster
	begun chan struct{}
}

func (c stalledWatch) Watch(ctx context.Context, _ uint64) iter.Seq2[fsm.ChangeSet, error] {
	if ctx.Err() == nil { // the planner also asks for past changes, without waiting
		close(c.begun)
	}
	return func(func(fsm.ChangeSet, error) bool) { <-ctx.Done() }
}

// newStalledSite returns a site whose proxy will not hear of any change.
func newStalledSite(t *testing.T) *site {
	begun := make(chan struct{})
	s := newSite(t, secure("a.test"), withConfig(func(c *proxy.Config) { c.Cluster = stalledWatch{c.Cluster, begun} }))
	<-begun
	return s
}

func TestANewServiceIsRoutedAtOnce(t *testing.T) {
	cases := map[string]struct {
		service fsm.Service
		connect func(*site) *client
	}{
		"request":   {fsm.Service{Hosts: []string{"b.test"}}, func(s *site) *client { return dial(s.t, s.addr) }},
		"handshake": {secure("b.test"), func(s *site) *client { return s.dialTLS("b.test") }},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			s := newStalledSite(t)
			s.certs.byHost.Store("b.test", selfSigned(t, "b.test"))
			addr := s.server(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("new")) })

			s.Group("shop", &c.service)
			s.Run("shop", "shop-1", "n1", addr, fsm.Healthy)

			c.connect(s).ask(getAt("b.test", "/")).want(t, http.StatusOK, "new")
		})
	}
}

func TestUnknownHostsCauseNoPlans(t *testing.T) {
	s := newStalledSite(t)
	before := s.p.PlanIndex()
	s.Must(fsm.PutSecret{Secret: "other", Key: "k", Sealed: []byte{1}})

	if got := s.ask(getAt("b.test", "/")); got.StatusCode != http.StatusNotFound {
		t.Errorf("an unknown host got status %d", got.StatusCode)
	}
	if got := s.p.PlanIndex(); got != before {
		t.Errorf("a request for an unknown host made a plan at %d, although no service has changed since %d", got, before)
	}
}
