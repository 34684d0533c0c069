package remote_test

import (
	"context"
	"iter"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/cmd/node/remote"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/sharding/ownership/shardload"
)

func (local) Usage() iter.Seq2[*fsm.Instance, driver.Usage] {
	return func(yield func(*fsm.Instance, driver.Usage) bool) {
		yield(&fsm.Instance{ID: "web-1"}, driver.Usage{HasCPU: true, Cores: 0.5, RSSBytes: 7, OpenFiles: 8, OpenFilesLimit: 9})
	}
}

func (local) ShardRequests(over time.Duration, keyspaces []string) map[string]shardload.Report {
	layout := shardload.Layout{Created: 1, Generation: 2, Shards: 4}
	return map[string]shardload.Report{keyspaces[0]: {Layout: layout, Span: over, Requests: map[int]uint64{3: 9}}}
}

// newLaterWire returns a cluster whose node serves the calls that newWire leaves out.
func newLaterWire() *wire {
	w := &wire{state: newWire().state, handlers: map[string]remote.Handler{}}

	registry := prometheus.NewRegistry()
	registry.MustRegister(prometheus.NewGauge(prometheus.GaugeOpts{Name: "up", Help: "Up."}))

	remote.NewSamples(w).ServeDemand(nil)
	remote.NewImages(w).ServeHealthChecks(func(context.Context, string, string) (bool, error) { return true, nil })
	remote.NewInstancePorts("n1", w, nil).Serve()
	remote.NewLosses(w).Serve(func() (int, error) { return 2, nil })
	remote.NewMetrics(w).Serve(registry)
	remote.NewReports("n2", w, func() diagnosis.Report { return diagnosis.Report{Clock: noon} }, time.Now).Serve()
	remote.NewShardLoads(w).Serve(local{})
	remote.NewBusyKeys(w).Serve(func(durablekeys.LoadQuery) []durablekeys.KeyLoad {
		return []durablekeys.KeyLoad{{Key: []byte("a"), Turns: 1, Waited: 2, Queued: 3}}
	})
	remote.NewTurnHistories(w).Serve(historyWithAFailure(), true)
	remote.NewUsage(w).Serve(local{})
	remote.NewCallers(w, "m1", nil).Serve(func(context.Context, string, netip.AddrPort, netip.AddrPort) string { return "web-1" })
	remote.NewVolumes(w).ServeSync(func(string, string, uint64) error { return nil })
	remote.ServeInterpreters(w, func() map[string]bool { return map[string]bool{"node": false, "python3": true} })
	return w
}

// TestWireFormatOfLaterCalls pins the calls that TestWireFormat does not.
func TestWireFormatOfLaterCalls(t *testing.T) {
	ctx, w := t.Context(), newLaterWire()

	remote.NewSamples(w).CollectDemand(ctx)
	remote.NewImages(w).ImageHasHealthCheck(ctx, "web", &fsm.Template{Image: "shop:1"})
	_, _ = remote.NewMetrics(w).Of(ctx, "n2")
	remote.NewUsage(w).Of(ctx, []string{"n2"})
	_ = remote.NewVolumes(w).Sync(ctx, &fsm.Node{Name: "n2", Incarnation: 1}, "db", "load-1")
	_, _ = remote.NewLosses(w).Acknowledge(ctx, "n2")
	remote.NewCallers(w, "m1", membersAt("127.0.0.1:7701", "127.0.0.2:7701")).Find(ctx, "db", callerFrom, callerTo)
	remote.Interpreters(ctx, w)
	// The clients of these have tests of their own.
	_, _ = w.Call(ctx, "n2", "connect", []byte("web-1"))
	_, _ = w.Call(ctx, "n2", "diagnosis-report", []byte(`{"after":1,"last":2}`))
	_, _ = w.Call(ctx, "n2", "shard-requests", []byte(`{"over":5,"keyspaces":["rooms"]}`))
	_, _ = w.Call(ctx, "n2", "busy-keys", []byte(`{"group":"lots","prefix":"YQ==","byWaiting":true,"limit":1}`))
	_, _ = w.Call(ctx, "n2", "turn-history", []byte(`{"keyspace":7,"key":"YQ=="}`))
	_, _ = w.Call(ctx, "n2", "saved-turn", []byte(`{"keyspace":7,"key":"YQ==","id":"m1"}`))

	want := []string{
		"demand {} -> \x00",
		`image-check {"image":"shop:1"} -> true`,
		"metrics  -> # HELP up Up.\n# TYPE up gauge\nup 0\n",
		`instance-usage  -> {"web-1":{"cpu":0.5,"memoryBytes":7,"openFiles":8,"openFilesLimit":9}}`,
		`sync-volumes {"group":"db","loadId":"load-1","incarnation":1} -> null`,
		"acknowledge-losses  -> 2",
		`caller {"machine":"m1","service":"db","from":"127.0.0.1:40000","to":"127.0.0.1:5432"} -> web-1`,
		`interpreters  -> {"node":false,"python3":true}`,
		`connect web-1 -> false`,
		`diagnosis-report {"after":1,"last":2} -> {"clock":"2030-01-01T12:00:00Z"}`,
		`shard-requests {"over":5,"keyspaces":["rooms"]} -> {"reports":{"rooms":{"layout":{"created":1,"generation":2,"shards":4},"span":5,"requests":{"3":9}}}}`,
		`busy-keys {"group":"lots","prefix":"YQ==","byWaiting":true,"limit":1} -> [{"key":"YQ==","turns":1,"waited":2,"queued":3}]`,
		`turn-history {"keyspace":7,"key":"YQ=="} -> {"records":[{"key":"YQ==","count":1,"first":"2030-01-01T12:00:00Z","time":"2030-01-01T12:00:00Z",` +
			`"id":"m1","kind":"message","version":2,"cause":"message from b","by":{"kind":"message","id":"m1","key":"Yg=="},"queue":3,"program":4,"commit":5,` +
			`"result":"failed","status":500,"size":2,"savable":true}],"since":"2030-01-01T12:00:00Z"}`,
		`saved-turn {"keyspace":7,"key":"YQ==","id":"m1"} -> {"time":"2030-01-01T12:00:00Z","json":"e30="}`,
	}
	if !slices.Equal(w.calls, want) {
		t.Errorf("got the calls\n%q, want\n%q", w.calls, want)
	}
	if len(w.handlers) != len(want) {
		t.Errorf("%d calls are served, and %d are pinned", len(w.handlers), len(want))
	}
}

// TestEveryCallIsPinned compares the declarations with the calls that the two tests of the format serve.
func TestEveryCallIsPinned(t *testing.T) {
	source, err := os.ReadFile("calls.go")
	if err != nil {
		t.Fatal(err)
	}

	var declared, pinned []string
	for _, match := range regexp.MustCompile(`\{Name: "([^"]+)"`).FindAllSubmatch(source, -1) {
		declared = append(declared, string(match[1]))
	}
	for _, w := range []*wire{newWire(), newLaterWire()} {
		for name := range w.handlers {
			pinned = append(pinned, name)
		}
	}

	slices.Sort(declared)
	slices.Sort(pinned)
	if !slices.Equal(declared, pinned) {
		t.Errorf("calls.go declares\n%q, but the tests pin\n%q", declared, pinned)
	}
}
