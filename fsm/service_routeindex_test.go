package fsm_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// drawRoutedGroup returns a group whose service often overlaps with that of another.
func drawRoutedGroup(r *rand.Rand) fsm.PutGroup {
	oneOf := func(list ...string) string { return list[r.IntN(len(list))] }
	host := func() string { return oneOf("a.", "b.", "c.", "*.", "") + oneOf("x.example.com", "y.example.com") }

	s := &fsm.Service{Hosts: slices.Compact([]string{host(), host()}[:1+r.IntN(2)]), PathPrefix: oneOf("", "/api")}
	switch r.IntN(12) {
	case 0:
		s.Hosts = nil
	case 1:
		s.Listeners = []fsm.Listener{{Port: 8001}}
	case 2:
		s = &fsm.Service{Listeners: []fsm.Listener{{Port: 8001, Protocol: fsm.ProtocolTCP}}}
	case 3:
		s = &fsm.Service{Internal: &fsm.InternalListener{Port: 8001}}
	case 4:
		s = nil
	case 5, 6:
		s.HTTPS = &fsm.HTTPS{}
	case 7:
		s.HTTPS, s.Listeners = &fsm.HTTPS{}, []fsm.Listener{{Port: 8002}}
	}
	return fsm.PutGroup{Group: fsm.Group{Name: fmt.Sprint(oneOf("shop-", "blog-"), r.IntN(3)), Template: "shop-app", MaxSize: 1, Service: s}}
}

func newRoutedCluster() *fsmtest.Cluster {
	c := fsmtest.New()
	c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	c.Secure()
	c.Must(fsm.OnSessions(affinity.RotateSessionKeys{ID: 1, Secret: make([]byte, 16)}))
	c.Must(fsm.CreateToken{Token: httpsTeam}, fsm.PutTemplate{Template: fsm.Template{Name: "shop-app", Driver: "process", Command: fsm.SampleCommand}})
	return c
}

// routeOutcomes writes random services, as an admin and as a team, and returns the error of each command.
func routeOutcomes(t *testing.T) (outcomes []string) {
	c, r := newRoutedCluster(), rand.New(rand.NewPCG(1, 2))
	for range 4000 {
		var cmd fsm.Command = drawRoutedGroup(r)
		switch r.IntN(5) {
		case 0:
			cmd = fsm.ApplyDescriptions{Groups: []fsm.PutGroup{drawRoutedGroup(r), drawRoutedGroup(r)}}
		case 1:
			put := drawRoutedGroup(r)
			put.Group.Service = nil
			cmd = put
		}

		ctx := t.Context()
		if r.IntN(2) == 0 {
			ctx = fsm.WithActor(ctx, httpsTeam.Actor())
		}
		_, err := c.Propose(ctx, cmd)
		outcomes = append(outcomes, fmt.Sprint(err))
	}
	return outcomes
}

// Nodes with the index and nodes without it run in one cluster, and errors become rows.
func TestRouteIndexChangesNothing(t *testing.T) {
	got := routeOutcomes(t)
	defer fsm.WithoutRouteIndex()()
	want := routeOutcomes(t)

	for k := range want {
		if got[k] != want[k] {
			t.Fatalf("command %d: got %s, want %s", k, got[k], want[k])
		}
	}
	for _, text := range []string{"<nil>", "both take host", "both take any host", "over HTTPS", "out of reach", "cannot listen on port"} {
		if !slices.ContainsFunc(want, func(outcome string) bool { return strings.Contains(outcome, text) }) {
			t.Errorf("no command had the outcome %q", text)
		}
	}
}

func TestAServiceIsComparedOnlyWithThoseOfItsHosts(t *testing.T) {
	c := newRoutedCluster()
	c.Must(
		httpsGroup(t, "any", `{}`), httpsGroup(t, "exact", `{"hosts":["a.example.com"]}`), httpsGroup(t, "wild", `{"hosts":["*.example.com"]}`),
		httpsGroup(t, "other", `{"hosts":["b.example.com"]}`), httpsGroup(t, "internal", `{"internal":{}}`),
		httpsGroup(t, "moved", `{"hosts":["a.example.com"],"pathPrefix":"/x"}`), httpsGroup(t, "moved", `{"hosts":["c.example.com"]}`))

	service := &fsm.Service{Hosts: []string{"a.example.com"}}
	if got, want := c.State().PossibleRivals(service), []string{"any", "exact", "wild"}; !slices.Equal(got, want) {
		t.Errorf("compared with %v, want %v", got, want)
	}

	supposed, err := c.State().Suppose(c.State().Time(), httpsGroup(t, "supposed", `{"hosts":["a.example.com"],"pathPrefix":"/y"}`))
	must(t, err)
	if got := supposed.PossibleRivals(service); !slices.Contains(got, "supposed") {
		t.Errorf("compared with %v, but not with the group that a preview has added", got)
	}
}
