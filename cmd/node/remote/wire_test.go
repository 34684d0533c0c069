package remote_test

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/node/remote"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/monitoring/conditions"
	"github.com/pacelinehq/paceline/routing/history"
	"github.com/pacelinehq/paceline/scaling"
	"github.com/pacelinehq/paceline/scaling/agent"
	"github.com/pacelinehq/paceline/scaling/canary"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/docker"
)

// noon is the cluster time of these tests.
var noon = time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)

// wire is a cluster whose calls all reach one node, n2, and are recorded.
type wire struct {
	state    *fsm.State
	handlers map[string]remote.Handler
	calls    []string
}

func (w *wire) State() *fsm.State                      { return w.state }
func (w *wire) Now() time.Time                         { return noon }
func (w *wire) Alive(string) (alive, known bool)       { return true, true }
func (w *wire) Leader() (name, api string, ok bool)    { return "n2", "", true }
func (w *wire) Handle(method string, h remote.Handler) { w.handlers[method] = h }

func (w *wire) Call(ctx context.Context, _, method string, request []byte) ([]byte, error) {
	response, err := w.handlers[method](ctx, request)
	w.calls = append(w.calls, fmt.Sprintf("%s %s -> %s", method, request, response))
	return response, err
}

func (w *wire) CallFiles(ctx context.Context, node, method string, request []byte) ([]byte, error) {
	return w.Call(ctx, node, method, request)
}

func (w *wire) StrongState(context.Context) (*fsm.State, error) { return w.State(), nil }

// local is everything that n2 responds from.
type local struct{}

func (local) Ask(context.Context, string, fsm.HealthCheck) error { return errors.New("refused") }
func (local) Spared() map[string]string                          { return map[string]string{"web-1": "n3"} }
func (local) Fingerprint(string) string                          { return "ab12" }
func (local) ChallengeToken(string) string                       { return "tok" }
func (local) PortHost(bool) (string, bool)                       { return "192.0.2.2", true }
func (local) PortUse(int) string                                 { return "its API" }
func (local) IsKeysPort(int) bool                                { return false }
func (local) InstanceHost() string                               { return "192.0.2.2" }
func (local) PortErrors() map[int]string                         { return map[int]string{7700: "in use"} }
func (local) Tallies() map[string]*canary.Tally                  { return map[string]*canary.Tally{"web": nil} }

func (local) Readings() map[string]*canary.Reading {
	return map[string]*canary.Reading{"web": nil}
}

func (local) ResolveWithLogin(_ context.Context, image, _ string) (string, error) {
	return image + "@sha256:0", nil
}

func (local) Lookup(_ context.Context, image string) (docker.Stored, error) {
	if image != "built:1" {
		return docker.Stored{}, nil
	}
	return docker.Stored{Content: "c", Pin: image + "@sha256:1"}, nil
}

func (local) InternalPortOpen(_ netip.Addr, port int) bool { return port == 5432 }

func (local) Activity(_ string, visit func(string, time.Duration, bool)) {
	visit("web-1", time.Second, true)
	visit("web-2", -1, false)
}

func (local) Keep(context.Context, docker.Stored) error { return nil }

func (local) OpenSecret(_ context.Context, s *fsm.Secret) ([]byte, error) { return s.Sealed, nil }

func (local) Checks(string) []agent.CheckResult {
	return []agent.CheckResult{{At: noon, Took: time.Millisecond, Problem: "refused"}}
}

func (local) Heartbeat(context.Context, string, error) (time.Duration, error) {
	return time.Minute, nil
}

func (local) Logs(context.Context, string, driver.LogQuery) (driver.LogChunk, error) {
	return driver.LogChunk{Data: []byte("hi"), Next: 2}, nil
}

func (l local) UnmaskedLogs(ctx context.Context, id string, q driver.LogQuery) (driver.LogChunk, error) {
	return l.Logs(ctx, id, q)
}

// newWire returns a cluster with one unhealthy instance, web-1. Its node is n2, which serves every call.
func newWire() *wire {
	c := fsmtest.New()
	c.Must(fsm.RegisterNode{Node: fsm.Node{Name: "n2", Incarnation: 1, HTTPS: "192.0.2.2:443", Drivers: []string{"process", "docker"}, Resources: fsm.Resources{CPU: 8, MemoryMiB: 8192}}})
	c.Group("web", nil)
	c.Run("web", "web-1", "n2", "192.0.2.2:20001", fsm.Unhealthy)
	w := &wire{state: c.State(), handlers: map[string]remote.Handler{}}

	echo := func(_ context.Context, request []byte) ([]byte, error) { return request, nil }
	new(remote.Audit).Serve(w, echo)
	remote.NewAccessLogs(w).Serve(nil)
	remote.NewActivity(w).Serve(local{})
	remote.NewBridges(w, "m1").Serve(local{})
	remote.NewCertificates(w).Serve(local{})
	remote.NewChecks(w).Serve(local{})
	remote.NewHeartbeats("n2", w, local{}).Serve()
	remote.NewConditions(w).Serve(func(uint64) conditions.Report {
		return conditions.Report{Incarnation: 1, Conditions: []fsm.NodeCondition{{Type: fsm.ConditionDiskFull, Message: "full", Since: noon}}}
	})
	remote.NewHistory(w).Serve(echo)
	remote.NewInFlight(w).Serve(nil)
	remote.NewImages(w).Serve(local{}, local{})
	remote.NewImages(w).ServeVolumes(func(context.Context, string, string) ([]string, error) { return []string{"/data"}, nil })
	remote.NewLogs("n2", w, local{}).Serve()
	remote.NewOutput(w).Serve(local{})
	remote.NewPorts(w).Serve(local{}, local{})
	remote.NewRedisAddresses("n2", w, func() string { return "192.0.2.2:7706" }).Serve()
	remote.NewSamples(w).Serve(func(time.Time) []scaling.MetricSample {
		return []scaling.MetricSample{{Node: "n2", Group: "web", Metric: "cpu", Value: 1, At: noon}}
	})
	remote.NewSuspects("n2", w, local{}).Serve()
	remote.NewTallies(w).Serve(local{})
	remote.NewTallies(w).ServeReadings(local{})
	remote.NewTraffic("n2", w, nil, nil).Serve()
	remote.NewVolumes(w).Serve(func(context.Context) (client.NodeVolumes, error) { return client.NodeVolumes{Node: "n2"}, nil })
	remote.NewWitness("n2", w, local{}, nil, local{}.InstanceHost).Serve()
	return w
}

// TestWireFormat pins the name, request and response of every call: released nodes send and expect them.
func TestWireFormat(t *testing.T) {
	ctx, w := t.Context(), newWire()
	instance, _ := w.state.Instances.Get("web-1")
	step := history.StepAt(noon.Add(-time.Second))

	// The clients are those of n1. Their results are the business of the tests of package node.
	remote.NewActivity(w).Of(ctx, "n2")
	var audit remote.Audit
	audit.Serve(w, w.handlers["audit"])
	_, _ = audit.AskTrail(ctx, "n2", []byte("opaque"))
	remote.NewBridges(w, "m1").Open(ctx, netip.MustParseAddr("192.0.2.1"), []int{5432, 6379})
	remote.NewCertificates(w).Fingerprints(ctx, []string{"shop.example.com"})
	_, _ = remote.NewChecks(w).Of(ctx, instance)
	_, _ = remote.NewHeartbeats("n1", w, nil).Heartbeat(ctx, "web-1", client.Heartbeat{Status: client.HeartbeatPass})
	remote.NewConditions(w).Collect(ctx, 7)
	_, _ = remote.NewHistory(w).AskHistory(ctx, "n2", []byte("opaque"))
	_, _ = remote.NewImages(w).ResolveImage(ctx, "shop:1")
	remote.NewInFlight(w).Busy(ctx, []string{"web-1"})
	_, _ = remote.NewImages(w).ResolveImage(ctx, "built:1")
	_, _ = remote.NewImages(w).ResolvePrivateImage(ctx, "shop:1", &fsm.Secret{Name: "login", Key: "k", Sealed: []byte("x")})
	_, _ = remote.NewLogs("n1", w, nil).Logs(ctx, "web-1", httpapi.LogQuery{Tail: 3, Wait: time.Hour})
	_, _ = remote.NewPorts(w).Admit(ctx, fsm.ReportPort{Node: "n2", Port: 7700, Problem: "in use"})
	_, _ = remote.NewOutput(w).Of(ctx, instance)
	_, _ = remote.NewPorts(w).Admit(ctx, fsm.ApplyDescriptions{
		Templates: []fsm.PutTemplate{{Template: fsm.Template{Name: "pay", Networking: &fsm.Networking{Port: 7700}}}},
		Groups:    []fsm.PutGroup{{Group: fsm.Group{Name: "pay", Template: "pay"}}},
	})
	remote.NewRedisAddresses("n1", w, nil).Of(ctx, "n2")
	_, _ = remote.NewSamples(w).Collect(ctx, time.Second)
	remote.NewSuspects("n1", w, nil).Of(w.state, "web")
	remote.NewTallies(w).Tallies(ctx, func(string, map[string]*canary.Tally) {})
	remote.NewTallies(w).Readings(ctx, func(map[string]*canary.Reading) {})
	_, _ = remote.NewTraffic("n1", w, nil, nil).TrafficSince(ctx, noon)
	_, _ = remote.NewTraffic("n1", w, nil, nil).TrafficDetails(ctx, "web")
	remote.NewImages(w).ImageVolumes(ctx, "web", &fsm.Template{Image: "shop:1"})
	_, _ = remote.NewAccessLogs(w).AccessLog(ctx, &fsm.Group{Name: "web", CreatedAt: time.UnixMilli(7)}, client.AccessLogQuery{Status: "5xx", Limit: 1})
	remote.NewVolumes(w).Volumes(ctx)
	_, _ = remote.NewWitness("n1", w, nil, nil, nil).Ask(ctx, &fsm.Instance{ID: "web-1", Node: "n1"}, fsm.HealthCheck{})

	want := []string{
		`access-log {"key":{"group":"web","created":7},"query":{"status":"5xx","limit":1}} -> []`,
		`activity "n2" -> {"web-1":{"idle":"1s","inUse":true},"web-2":{}}`,
		`audit opaque -> opaque`,
		`bridge-ports {"machine":"m1","gateway":"192.0.2.1","ports":[5432,6379]} -> [5432]`,
		`certificates ["shop.example.com"] -> {"shop.example.com":{"fingerprint":"ab12","token":"tok"}}`,
		`checks web-1 -> [{"at":"2030-01-01T12:00:00Z","tookMs":1,"problem":"refused"}]`,
		`heartbeat {"instance":"web-1","beat":{"status":"pass"}} -> {"ttl":"1m0s"}`,
		`conditions 7 -> {"incarnation":1,"conditions":[{"type":"disk_full","message":"full","since":"2030-01-01T12:00:00Z"}]}`,
		`group-history opaque -> opaque`,
		`image shop:1 -> shop:1@sha256:0`,
		`in-flight ["web-1"] -> []`,
		`image-keep {"content":"c","pin":"built:1@sha256:1"} -> null`,
		`image-login {"image":"shop:1","login":{"name":"login","version":0,"key":"k","sealed":"eA==","updatedAt":"0001-01-01T00:00:00Z","revision":0}} -> shop:1@sha256:0`,
		`image-lookup "built:1" -> {"content":"c","pin":"built:1@sha256:1"}`,
		`logs {"instance":"web-1","query":{"Tail":3,"Offset":0,"Wait":0},"masked":true} -> {"Data":"aGk=","Next":2,"Ended":false}`,
		`output web-1 -> {"lines":["masked"]}`,
		`own-port 7700 -> "its API"`,
		`ports [7700] -> {"7700":{"own":"its API","problem":"in use","host":"192.0.2.2"}}`,
		`redis-address  -> 192.0.2.2:7706`,
		`samples {"within":1000000000} -> ` + string(scaling.PackSamples([]scaling.MetricSample{{Node: "n2", Group: "web", Metric: "cpu", Value: 1, At: noon}})),
		`doubts  -> {"web-1":"n3"}`,
		`readings  -> {"web":null}`,
		`tallies  -> {"web":null}`,
		fmt.Sprintf(`traffic %d -> null`, step),
		fmt.Sprintf(`traffic-details {"group":"web","last":%d} -> {"steps":{},"groups":null,"ejections":null}`, step),
		`image-volumes {"image":"shop:1"} -> ["/data"]`,
		`volumes  -> {"node":"n2"}`,
		`ask {"instance":"web-1"} -> {"asked":true,"problem":"refused"}`,
	}
	for _, call := range w.calls {
		if !slices.Contains(want, call) && call != `image-lookup "shop:1" -> {}` {
			t.Errorf("unexpected call: %s", call)
		}
	}
	for _, call := range want {
		if !slices.Contains(w.calls, call) {
			t.Errorf("missing call: %s", call)
		}
	}
	if len(w.handlers) != len(want) {
		t.Errorf("%d calls are served, and %d are pinned", len(w.handlers), len(want))
	}
}
