package proxy_test

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/routing/oldproxy"
	"github.com/pacelinehq/paceline/routing/proxy"
)

// echoKeys describes each request for the storage. A token is the name of its group.
type echoKeys struct{}

func (echoKeys) Serve(_ context.Context, r durablekeys.Request) durablekeys.Response {
	return durablekeys.Response{Status: 200, Body: fmt.Appendf(nil, "%s %s %s %s %d", r.Token, r.Method, r.Path, r.Query, len(r.Body))}
}

func (echoKeys) GroupOf(_ context.Context, token string) (string, error) {
	if token == "" {
		return "", fsm.Errorf(fsm.Unauthorized, "", "", "no token")
	}
	return token, nil
}

// keysFleet has the durable service "web", with one shard.
type keysFleet struct {
	*fleet
	port int
	keys string // the address of that port
}

func newKeysFleet(t *testing.T, s fsm.Service, owner http.HandlerFunc, opts ...option) *keysFleet {
	c := newCluster(t)
	c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel}, fsm.OnSessions(affinity.RotateSessionKeys{ID: 1, Secret: make([]byte, 16)}))
	if s.HasHTTPS() {
		c.Must(fsm.CloseCluster{Key: make([]byte, ed25519.PublicKeySize), Vault: []byte{1}, DataKey: "k"})
	}
	c.Template()
	c.Must(durableWeb(s))

	f := &keysFleet{}
	f.port, f.keys = tcpPort(t)
	onNode := withConfig(func(c *proxy.Config) {
		c.Node, c.InternalAddr, c.Keys, c.KeysPort = "n2", "127.0.0.1", echoKeys{}, f.port
		c.Predecessors = func() oldproxy.Usage {
			return oldproxy.Usage{Instances: map[string]oldproxy.InstanceUsage{"i1": {Routed: true}}}
		}
	})
	f.fleet = newFleetOf(t, c, append([]option{onNode}, opts...)...)
	f.handler("i1", owner)
	f.Must(fsm.PlanShards{Term: f.State().Term(), Keyspace: "web", Plans: []fsm.ShardPlan{{To: "i1"}}})
	eventually(t, "the plan has the owner", func() bool { return f.p.AdjustedIndex() >= f.State().Index() })
	return f
}

func durableWeb(s fsm.Service) fsm.Command {
	if s.RouteByShard == nil {
		s.RouteByShard = &fsm.ShardRoute{Key: "path:2", Durable: true}
	}
	return fsm.ApplyDescriptions{
		Groups:    []fsm.PutGroup{{Group: fsm.Group{Name: "web", Template: "web", MaxSize: 10, Service: &s}}},
		Keyspaces: []fsm.PutKeyspace{{Keyspace: fsm.Keyspace{Name: "web", Shards: 1}}},
	}
}

func describesRequest(w http.ResponseWriter, r *http.Request) {
	h := r.Header.Get
	_, _ = fmt.Fprintf(w, "%s %s|%s|%s|%s", r.Method, r.RequestURI, h(durablekeys.StateHeader), h(durablekeys.AlarmHeader), h("Authorization"))
}

func (f *keysFleet) epoch() uint64 { return f.State().ShardsOf("web")[0].Epoch }

func TestOnlyTheProxyNamesAKeysStorageAndAlarm(t *testing.T) {
	f := newKeysFleet(t, fsm.Service{}, describesRequest)
	forged := getOf("/lots/a%2Fb", durablekeys.StateHeader+": /1/k-c", durablekeys.AlarmHeader+": 1")
	f.ask(forged).want(t, 200, fmt.Sprintf("GET /lots/a%%2Fb|/%d/b-YS9i||", f.epoch()))

	f.ask(getOf("/lots/"+strings.Repeat("k", durablekeys.MaxKey+1))).wantProblem(t, 400, "a durable key has 1 to 1024")
	f.ask(getOf("/state/1/k-a", "Authorization: Bearer web")).want(t, 200, fmt.Sprintf("GET /state/1/k-a|/%d/k-1||Bearer web", f.epoch()))
}

func TestStorageRequestsShareAConnection(t *testing.T) {
	f := newKeysFleet(t, fsm.Service{}, describesRequest)
	const head = "POST /state/7/k-a HTTP/1.1\r\nHost: n\r\nAuthorization: bearer t\r\n"
	write := func(size int) string { return fmt.Sprintf("%sContent-Length: %d\r\n\r\n", head, size) }

	c := dial(t, f.keys)
	c.ask(getOf("/state/7/k-%2F?name=x", "Authorization: Bearer t")).want(t, 200, "t GET /7/k-%2F name=x 0")
	for _, size := range []int{2, 10_000, durablekeys.MaxBody} {
		c.ask(write(size)+strings.Repeat("x", size)).want(t, 200, fmt.Sprint("t POST /7/k-a  ", size))
	}
	c.ask(head+"Transfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n\r\n").want(t, 200, "t POST /7/k-a  2")
	c.ask(head+"Expect: 100-continue\r\nContent-Length: 2\r\n\r\n").want(t, 100, "")
	c.ask("{}").want(t, 200, "t POST /7/k-a  2")
	c.ask(write(durablekeys.MaxBody+1)).wantProblem(t, 413, "nothing was changed")

	tooLarge := fmt.Sprintf("%sTransfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n\r\n", head, durablekeys.MaxBody+1, strings.Repeat("x", durablekeys.MaxBody+1))
	dial(t, f.keys).ask(tooLarge).wantProblem(t, 413, "nothing was changed")
}

func TestAKeyCallsOnlyItsOwnServiceAndPassesItsLimits(t *testing.T) {
	var f *keysFleet
	s := fsm.Service{Hosts: []string{"a.test"}, AllowFrom: []string{"127.0.0.0/8"}, Limits: fsm.ServiceLimits{MaxInFlightPerInstance: 1, RequestsPerSecond: 1}}
	f = newKeysFleet(t, s, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/lots/caller" {
			describesRequest(w, r)
			return
		}
		c := dial(t, f.keys)
		defer c.Close()
		_, _ = io.WriteString(w, c.ask(getOf("/service/lots/b?x=1", "Authorization: Bearer web", durablekeys.AlarmHeader+": 1")).body)
	})
	f.ask(getOf("/lots/caller")).want(t, 200, fmt.Sprintf("GET /lots/b?x=1|/%d/k-b||", f.epoch()))

	f.Group("other", &fsm.Service{Hosts: []string{"other.test"}})
	c := dial(t, f.keys)
	c.ask(getOf("/service/lots/b")).want(t, 401, "*")
	c.ask(getOf("/service/lots/b", "Authorization: Bearer other")).want(t, 404, "*")
	c.ask(getOf("/lots/b", "Authorization: Bearer web")).wantProblem(t, 404, "PACELINE_SERVICE")
}

func TestAPlain421IsARefusalButNotOfAnAlarm(t *testing.T) {
	var requests atomic.Int64
	f := newKeysFleet(t, fsm.Service{}, func(w http.ResponseWriter, _ *http.Request) {
		if requests.Add(1)%2 == 1 {
			w.WriteHeader(http.StatusMisdirectedRequest)
		}
	})
	f.ask(postTo("/lots/a", "1")).want(t, 200, "")

	if status, err := deliverAlarm(t.Context(), f.p, "a", 3); status != 421 || err != nil || requests.Load() != 3 {
		t.Errorf("got status %d after %d requests: %v", status, requests.Load(), err)
	}
}

func TestAFailedAlarmIsNoFailedRequest(t *testing.T) {
	f := newKeysFleet(t, fsm.Service{}, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get(durablekeys.AlarmHeader) == "4" {
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(http.StatusInternalServerError)
	})
	counts := func(of string) (count proxy.Count) {
		f.p.Counts(func(_, instance string, c proxy.Count) {
			if instance == of {
				count = c
			}
		})
		return count
	}

	if status, err := deliverAlarm(t.Context(), f.p, "a", 3); status != 500 || err != nil {
		t.Fatalf("got status %d: %v", status, err)
	}
	if c := counts("i1"); c.Errors != 0 {
		t.Errorf("the instance has %d errors", c.Errors)
	}
	if _, err := deliverAlarm(t.Context(), f.p, "a", 4); err == nil {
		t.Fatal("an alarm without a response has succeeded")
	}
	if c := counts(""); c.Errors != 0 || slices.Max(c.Failures[1:]) != 0 {
		t.Errorf("the service has %d errors, with the causes %v", c.Errors, c.Failures)
	}

	f.ask(postTo("/lots/a", "1")).want(t, 500, "")
	eventually(t, "a client's failed request counts", func() bool { return counts("").Errors == 1 })
}

func TestAnAlarmReachesOnlyTheOwnerOfADurableKey(t *testing.T) {
	got := make(chan string, 1)
	f := newKeysFleet(t, fsm.Service{AllowFrom: []string{"192.0.2.0/24"}}, func(_ http.ResponseWriter, r *http.Request) {
		got <- r.Method + " " + r.RequestURI + " " + r.Header.Get(durablekeys.StateHeader) + " " + r.Header.Get(durablekeys.AlarmHeader)
	})
	if status, err := deliverAlarm(t.Context(), f.p, "a\r\n", 3); status != 200 || err != nil {
		t.Fatalf("got status %d: %v", status, err)
	}
	if head, want := <-got, fmt.Sprintf("POST / /%d-3/b-YQ0K 3", f.epoch()); head != want {
		t.Errorf("the owner got %q, want %q", head, want)
	}

	// The alarm waits for its owner while the keys stop being durable. A balanced request's 200 would clear it.
	f.Must(fsm.NodeStopping{Node: "n1", Incarnation: 1})
	eventually(t, "the plan has the stop", func() bool { return f.p.AdjustedIndex() >= f.State().Index() })
	outcome := make(chan error)
	go func() {
		_, err := deliverAlarm(t.Context(), f.p, "a", 4)
		outcome <- err
	}()
	f.awaitHeld(1)
	f.Group("web", &fsm.Service{AllowFrom: []string{"192.0.2.0/24"}})
	if err := <-outcome; err == nil || len(got) > 0 {
		t.Errorf("the alarm has reached %d instances: %v", len(got), err)
	}
	eventually(t, "the port is closed", func() bool { return !f.p.InternalPortOpen(loopback, f.port) })
}

func TestRequestsWaitWhileTheOwnersAgentRestarts(t *testing.T) {
	f := newKeysFleet(t, fsm.Service{}, describesRequest)
	node, _ := f.State().Nodes.Get("n1")
	f.Must(fsm.NodeStopping{Node: "n1", Incarnation: 1})
	eventually(t, "the owner gets no more requests", func() bool {
		_, isRouted := f.p.InFlight("i1")
		return !isRouted
	})

	c := f.begin(getOf("/lots/a"))
	f.awaitHeld(1)
	f.Must(fsm.RegisterNode{Node: *node})
	c.read("GET").want(t, 200, "*")
}

// The data outlives the flag, so overdue alarms are there as soon as it is turned on again.
func TestAnAlarmWaitsForAnOwnerThatHasStorage(t *testing.T) {
	f := newKeysFleet(t, fsm.Service{}, describesRequest)
	f.Group("web", &fsm.Service{})
	turnedOff := f.State().Time()
	eventually(t, "time has passed", func() bool { return f.Now().Sub(turnedOff) > time.Millisecond })
	f.Must(durableWeb(fsm.Service{}))
	f.Must(fsm.PlanShards{Term: f.State().Term(), Keyspace: "web", Plans: []fsm.ShardPlan{{To: "i1"}}})
	eventually(t, "the plan has the owner", func() bool { return f.p.AdjustedIndex() >= f.State().Index() })
	f.ask(getOf("/lots/a")).want(t, 200, "*")

	statuses := make(chan int, 1)
	go func() {
		status, _ := deliverAlarm(t.Context(), f.p, "a", 3)
		statuses <- status
	}()
	eventually(t, "the alarm waits or has ended", func() bool { return f.p.Held("web") == 1 || len(statuses) > 0 })

	f.handler("i2", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusAccepted) })
	f.Must(fsm.PlanShards{Term: f.State().Term(), Keyspace: "web", Plans: []fsm.ShardPlan{{Epoch: f.epoch(), To: "i2"}}})
	f.Must(fsm.PlanShards{Term: f.State().Term(), Keyspace: "web", Plans: []fsm.ShardPlan{{Epoch: f.epoch(), To: "i2", Revoke: true}}})
	if status := <-statuses; status != http.StatusAccepted {
		t.Errorf("the alarm has got status %d, which is not that of the new instance", status)
	}
}

func TestAServiceKeepsThePortOfDurableKeysUnlessOwnersUseIt(t *testing.T) {
	for node, want := range map[string]int{"n1": http.StatusOK, "n2": http.StatusTeapot} {
		t.Run(node, func(t *testing.T) {
			f := newKeysFleet(t, fsm.Service{}, describesRequest) // its owner is on n1
			f.stop()
			port, addr := tcpPort(t)
			f.Group("other", &fsm.Service{Internal: &fsm.InternalListener{Port: port}})
			f.Run("other", "o1", "n1", f.server(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusTeapot) })), fsm.Healthy)

			restarted := newFleetOf(t, f.cluster, withConfig(func(c *proxy.Config) {
				c.Node, c.InternalAddr, c.Keys, c.KeysPort = node, "127.0.0.1", echoKeys{}, port
			}))
			eventually(t, "the plan has both", func() bool { return restarted.p.AdjustedIndex() >= f.State().Index() })
			dial(t, addr).ask(getOf("/state/1/k-a")).want(t, want, "*")
		})
	}
}

// keysWithClients is a server of durable keys whose node may have former owners.
type keysWithClients struct {
	echoKeys
	hasClients atomic.Bool
}

func (k *keysWithClients) HasClients(*fsm.State) bool { return k.hasClients.Load() }

func TestAServiceWaitsForFormerOwnersOfDurableKeys(t *testing.T) {
	port, addr := tcpPort(t)
	c, keys := newCluster(t), &keysWithClients{}
	keys.hasClients.Store(true)
	c.Group("other", &fsm.Service{Internal: &fsm.InternalListener{Port: port}})
	f := newFleetOf(t, c, withConfig(func(cfg *proxy.Config) {
		cfg.InternalAddr, cfg.Keys, cfg.KeysPort = "127.0.0.1", keys, port
	}))
	teapot := f.server(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusTeapot) }))
	wantAfterInstance := func(id string, status int) {
		t.Helper()
		f.Run("other", id, "n1", teapot, fsm.Healthy)
		eventually(t, "the plan has the instance", func() bool { return f.p.AdjustedIndex() >= f.State().Index() })
		dial(t, addr).ask(getOf("/state/1/k-a")).want(t, status, "*")
	}

	wantAfterInstance("o1", http.StatusOK)
	keys.hasClients.Store(false)
	wantAfterInstance("o2", http.StatusTeapot)
}

// aheadOfPlans is a cluster whose state can change without a new plan.
type aheadOfPlans struct {
	*cluster
	newer atomic.Pointer[fsm.State]
}

func (c *aheadOfPlans) State() *fsm.State { return cmp.Or(c.newer.Load(), c.cluster.State()) }

func TestAFormerServiceIsNoPortForDurableKeys(t *testing.T) {
	port, _ := tcpPort(t)
	c := &aheadOfPlans{cluster: newCluster(t)}
	before := c.State()
	c.Group("other", &fsm.Service{Internal: &fsm.InternalListener{Port: port}})
	f := newFleetOf(t, c.cluster, withConfig(func(cfg *proxy.Config) {
		cfg.Cluster, cfg.InternalAddr, cfg.Keys, cfg.KeysPort = c, "127.0.0.1", echoKeys{}, port
	}))
	eventually(t, "the service has the port", func() bool { return f.p.InternalPortOpen(loopback, port) })

	c.newer.Store(before)
	if f.p.InternalPortOpen(loopback, port) {
		t.Error("an owner may send its token to the service's listener")
	}
}
