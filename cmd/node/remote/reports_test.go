package remote_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/cmd/node/remote"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// peers is the cluster of n1, with a node that responds and a frozen one.
type peers struct {
	state *fsm.State
	serve remote.Handler

	mu    sync.Mutex
	calls []string // to the current node
}

func (p *peers) State() *fsm.State                 { return p.state }
func (p *peers) Now() time.Time                    { return time.Now() }
func (p *peers) Alive(string) (alive, known bool)  { return true, true }
func (p *peers) Handle(_ string, h remote.Handler) { p.serve = h }

func (p *peers) Call(ctx context.Context, node, method string, request []byte) ([]byte, error) {
	if node == "frozen" {
		<-ctx.Done()
		return nil, ctx.Err()
	}

	response, err := p.serve(ctx, request)

	p.mu.Lock()
	defer p.mu.Unlock()
	p.calls = append(p.calls, fmt.Sprintf("%s %s -> %s", method, request, response))
	return response, err
}

func TestReports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := fsmtest.New()
		for _, name := range []string{"n1", "current", "frozen"} {
			c.Node(fsm.Node{Name: name})
		}

		start := time.Now().Unix()
		own := func() diagnosis.Report {
			flow := diagnosis.Flow{Requests: 5, Errors: 2, Causes: map[string]uint64{"timeout": 2}, Waiting: 7, FailingSince: 1, WaitingSince: 2}
			return diagnosis.Report{
				Samples: []diagnosis.Sample{{End: start, Groups: map[string]diagnosis.Flow{"web": flow}, Instances: map[string]diagnosis.Flow{"a": {Errors: 2}}}, {End: start + 5}},
				Users:   map[string]diagnosis.UserChange{"a": {Next: 65534}},
			}
		}

		p := &peers{state: c.State()}
		reports := remote.NewReports("n1", p, own, time.Now)
		reports.Serve()
		go reports.Run(t.Context())

		recent := func(wantWait time.Duration) map[string]diagnosis.Report {
			t.Helper()
			begun := time.Now()
			got := reports.Recent(t.Context())
			if waited := time.Since(begun); waited != wantWait {
				t.Errorf("waited %s, want %s", waited, wantWait)
			}
			return got
		}

		async.Sleep(t.Context(), 2*time.Second)
		recent(500 * time.Millisecond) // for the frozen node, once
		recent(0)
		if failed := reports.FailedAt(); len(failed) > 0 {
			t.Errorf("a call that still runs has failed: %v", failed)
		}

		async.Sleep(t.Context(), diagnosis.Step)
		if failed := reports.FailedAt(); len(failed) != 1 || failed["frozen"].IsZero() {
			t.Errorf("the failed calls are %v", failed)
		}
		got := recent(0)
		if len(got) != 2 || len(got["current"].Samples) != 2 {
			t.Errorf("got %+v", got)
		}

		// One call per step, for new samples only. Released nodes depend on this format.
		want := []string{
			`diagnosis-report {"after":189336948,"last":189336960} -> {"samples":[{"end":946684800,` +
				`"g":{"web":{"r":5,"e":2,"c":{"timeout":2},"w":7,"fs":1,"ws":2}},"i":{"a":{"e":2}}}],"users":{"a":{"current":0,"next":65534}}}`,
			`diagnosis-report {"after":189336960,"last":189336961} -> {"samples":[{"end":946684805}],"users":{"a":{"current":0,"next":65534}}}`,
		}
		if !slices.Equal(p.calls, want) {
			t.Errorf("calls:\n%q\nwant:\n%q", p.calls, want)
		}
	})
}

func TestReportsCompareClocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := fsmtest.New()
		c.Node(fsm.Node{Name: "n1"})
		c.Node(fsm.Node{Name: "current"})

		own := func() diagnosis.Report { return diagnosis.Report{Clock: time.Now()} }
		slowClock := func() time.Time { return time.Now().Add(-time.Minute) }
		reports := remote.NewReports("n1", &peers{state: c.State()}, own, slowClock)
		reports.Serve()
		go reports.Run(t.Context())

		if got := reports.Recent(t.Context())["current"].ClockAhead; got != time.Minute {
			t.Errorf("its clock is %s ahead", got)
		}
	})
}
