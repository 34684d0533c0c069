package agent_test

import (
	"context"
	"errors"
	"maps"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/fake"
)

// internalPorts are the listeners of a node at 127.0.0.9.
type internalPorts struct {
	mu     sync.Mutex
	noHost error
	closed map[int]error
}

func (p *internalPorts) Host(context.Context, *fsm.Template) (string, error) {
	return "127.0.0.9", p.noHost
}

func (p *internalPorts) Check(_ context.Context, _ string, port int) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.closed[port]
}

func (p *internalPorts) open(port int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.closed, port)
}

func portInUse(port int) *internalPorts {
	return &internalPorts{closed: map[int]error{port: errors.New("address already in use")}}
}

// withLinks runs a test in which group shop links the HTTP service api, on port 17001, and the TCP service db, on 5432.
func withLinks(t *testing.T, ports *internalPorts, test func(*world)) {
	inBubble(t, nil, func(w *world) {
		w.stop()
		w.driver = fake.New("process", fake.Hooks{Start: func(_ context.Context, s driver.Spec) error {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.started[s.ID] = s
			return nil
		}})
		w.drivers = []driver.Driver{w.driver}
		w.internalPorts = ports
		w.start()

		internal := func(name string, l fsm.InternalListener) fsm.PutGroup {
			return fsm.PutGroup{Group: fsm.Group{Name: name, Template: "app", MaxSize: 1, Service: &fsm.Service{Internal: &l}}}
		}
		w.Must(internal("api", fsm.InternalListener{Port: 17001}), internal("db", fsm.InternalListener{Port: 5432, Protocol: fsm.ProtocolTCP}))
		w.Must(fsm.PutTemplate{Template: fsm.Template{
			Name: "shop", Driver: "process", Command: "/shop", Environment: map[string]string{"A": "1"},
			Links: []fsm.Link{{Group: "api"}, {Group: "db", As: "PG"}},
		}})
		w.Must(fsm.PutGroup{Group: fsm.Group{Name: "shop", Template: "shop", MaxSize: 20}})
		test(w)
	})
}

// launchLinked places the instance i1 and the run r1.
func (w *world) launchLinked() {
	w.Must(fsm.LaunchInstances{Group: "shop", Term: 1, Launches: []fsm.Launch{{ID: "i1", Node: node}}})
	w.Must(fsm.StartRun{Group: "shop", Command: []string{"/migrate"}})
	w.Must(fsm.PlaceRun{Group: "shop", Run: 1, Term: 1, ID: "r1", Node: node})
}

func (w *world) wantNoLaunch() {
	w.t.Helper()
	if launches := w.driver.Launches(); len(launches) > 0 {
		w.t.Errorf("launched without their links: %v", launches)
	}
}

func TestInstancesAndRunsGetTheirLinks(t *testing.T) {
	withLinks(t, &internalPorts{}, func(w *world) {
		w.launchLinked()
		w.pass(time.Second)

		want := map[string]string{
			"A": "1", "API_HOST": "127.0.0.9", "API_PORT": "17001", "API_URL": "http://127.0.0.9:17001", "PG_HOST": "127.0.0.9", "PG_PORT": "5432",
		}
		for _, id := range []string{"i1", "r1"} {
			got := maps.Clone(w.environment(id))
			delete(got, "PACELINE_TOKEN")
			if !maps.Equal(got, want) {
				t.Errorf("%s got %q, want %q", id, got, want)
			}
		}

		stored, _ := w.State().Templates.Get("shop")
		if len(stored.Environment) != 1 {
			t.Errorf("the launch has changed the template: %q", stored.Environment)
		}
	})
}

func TestALaunchWaitsForThePortOfALink(t *testing.T) {
	ports := portInUse(5432)
	withLinks(t, ports, func(w *world) {
		w.launchLinked()
		w.pass(5 * time.Second)

		const reason = `waiting for its links: node "n1": does not listen on 127.0.0.9 port 5432 for group db: address already in use`
		w.wantNoLaunch()
		wantReason(t, w.want(t, "i1", fsm.Starting, fsm.Unknown), reason)
		if r := w.State().RunByInstance("r1"); r.State != fsm.RunStarting || r.Reason != reason {
			t.Errorf("the run is %s: %q", r.State, r.Reason)
		}

		index := w.State().Index()
		w.pass(10 * time.Second)
		if w.State().Index() != index {
			t.Error("the same reason was reported again")
		}

		ports.open(5432)
		w.pass(2 * time.Second)
		wantReason(t, w.want(t, "i1", fsm.Running, fsm.Healthy), "")
		if r := w.State().RunByInstance("r1"); r.State != fsm.RunRunning || r.Reason != "" {
			t.Errorf("the run is %s: %q", r.State, r.Reason)
		}
	})
}

func TestALaunchWithoutItsLinksBlamesTheNode(t *testing.T) {
	for reason, c := range map[string]struct {
		ports *internalPorts
		after time.Duration
	}{
		"gave up on its links after 30s": {portInUse(17001), 32 * time.Second},
		"is rootless":                    {&internalPorts{noHost: fsm.Errorf(fsm.Unavailable, "docker engine", "", "is rootless")}, time.Second},
	} {
		withLinks(t, c.ports, func(w *world) {
			w.launchLinked()
			w.pass(c.after)

			w.wantNoLaunch()
			row := w.want(t, "i1", fsm.Failed, fsm.Unknown)
			wantInReason(t, row, reason)
			if !row.NodeFault {
				t.Errorf("%s: the version is blamed", reason)
			}

			r, err := w.State().LookupRun("shop", 1)
			must(t, err)
			if r.State != fsm.RunPending || !strings.Contains(r.Reason, reason) {
				t.Errorf("the run is %s, and not left to another node: %q", r.State, r.Reason)
			}
		})
	}
}

func TestALaunchThatWaitsForItsLinksHoldsUpNothing(t *testing.T) {
	withLinks(t, portInUse(5432), func(w *world) {
		for _, id := range []string{"1", "2", "3", "4", "5", "6", "7", "8", "9"} {
			w.Must(fsm.LaunchInstances{Group: "shop", Term: 1, Launches: []fsm.Launch{{ID: id, Node: node}}})
		}
		w.pass(2 * time.Second)

		w.Must(fsm.PutTemplate{Template: fsm.Template{Name: "plain", Driver: "process", Command: "/plain"}})
		w.Must(fsm.PutGroup{Group: fsm.Group{Name: "plain", Template: "plain", MaxSize: 1}})
		w.Must(fsm.LaunchInstances{Group: "plain", Term: 1, Launches: []fsm.Launch{{ID: "plain", Node: node}}})
		w.Must(fsm.StopInstances{Instances: []string{"1"}})
		w.pass(time.Second)

		w.want(t, "plain", fsm.Running, fsm.Healthy)
		w.want(t, "1", fsm.Stopped, fsm.Unknown)
	})
}

func TestALaunchWaitsForALinkThatItsStateLacks(t *testing.T) {
	withLinks(t, &internalPorts{}, func(w *world) {
		w.stop()
		w.launchLinked()

		// No command leads to such a state, so the row is edited while nothing reads it.
		db, _ := w.State().Groups.Get("db")
		service := db.Service
		db.Service = nil
		w.start()
		w.pass(5 * time.Second)

		w.wantNoLaunch()
		wantInReason(t, w.want(t, "i1", fsm.Starting, fsm.Unknown), `waiting for its links: group "db": has no internal service`)

		db.Service = service
		w.Must(fsm.PutGroup{Group: fsm.Group{Name: "other", Template: "app", MaxSize: 1}}) // a new state publishes the edit
		w.pass(2 * time.Second)
		if port := w.environment("i1")["PG_PORT"]; port != "5432" {
			t.Errorf("PG_PORT is %q", port)
		}
	})
}

func TestAnOwnerOfDurableKeysIsNotSentToAnotherService(t *testing.T) {
	withLinks(t, &internalPorts{}, func(w *world) {
		older := fsm.PutGroup{Group: fsm.Group{Name: "older", Template: "app", MaxSize: 1, Service: &fsm.Service{Internal: &fsm.InternalListener{Port: 7707}}}}
		durable := &fsm.Service{RouteByShard: &fsm.ShardRoute{Key: "path:1", Durable: true}}
		check := &fsm.HealthCheck{Type: fsm.CheckExec, Command: []string{"/check"}} // a service's default would dial a real port
		w.Must(fsm.PutTemplate{Template: fsm.Template{Name: "shop", Driver: "process", Command: "/shop", HealthCheck: check}})
		w.Must(older, fsm.PutGroup{Group: fsm.Group{Name: "shop", Template: "shop", MaxSize: 20, Service: durable}})
		w.Must(fsm.LaunchInstances{Group: "shop", Term: 1, Launches: []fsm.Launch{{ID: "i1", Node: node}}})
		w.pass(5 * time.Second)

		w.wantNoLaunch()
		const reason = `waiting for the storage of its durable keys: node "n1": cannot use port 7707 (--keys-port) for durable keys, because group older has it`
		wantReason(t, w.want(t, "i1", fsm.Starting, fsm.Unknown), reason)

		older.Group.Service = nil
		w.Must(older)
		w.pass(5 * time.Second)
		w.want(t, "i1", fsm.Running, fsm.Healthy)
		if got := w.environment("i1")["PACELINE_STATE"]; got != "http://127.0.0.9:7707/state" {
			t.Errorf("the address of the storage is %q", got)
		}
	})
}
