package httpapi_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling/history"
)

// halfMinute is a history of 30 seconds.
type halfMinute struct {
	httpapi.History
	start  time.Time
	onRead func()
}

func (h *halfMinute) Series(_ context.Context, _ *fsm.Group, q history.Query) (*history.Series, error) {
	if h.onRead != nil {
		h.onRead()
	}
	if q.From.After(h.start) {
		return &history.Series{}, nil
	}
	step, twos := time.Minute, []float64{2}
	if q.Step == history.FineStep {
		step, twos = q.Step, slices.Repeat(twos, 3)
	}
	return &history.Series{Start: h.start, Step: step, Desired: twos, Serving: twos, Metrics: []history.Metric{{Name: "cpu", Total: twos}}}, nil
}

func (*halfMinute) Usage(context.Context, *fsm.Group, time.Time, time.Time) (history.Usage, error) {
	return history.Usage{}, nil
}

const backtestOfWeb = "/v1/groups/web/backtest"

func TestBacktestOnHalfAMinute(t *testing.T) {
	h := &halfMinute{start: time.Now().Add(-48 * time.Hour)}
	a := newAPI(t, func(c *httpapi.Config) { c.History = h })
	if b := want[client.Backtest](t, a.do("POST", backtestOfWeb, ""), http.StatusOK); b.Scored.Std() != 30*time.Second || b.Runs[0].Kind != client.RunRecorded {
		t.Errorf("%+v", b)
	}
	p := problem(t, a.do("POST", backtestOfWeb, `{"input":{"days":1}}`), http.StatusConflict, fsm.Conflict)
	if !strings.Contains(p.Hint, "exists from "+h.start.UTC().Format(time.DateOnly)) {
		t.Error(p.Hint)
	}
}

func TestBacktestsRunOneAtATime(t *testing.T) {
	h := &halfMinute{start: time.Now()}
	a := newAPI(t, func(c *httpapi.Config) { c.History = h })
	ctx, leave := context.WithCancel(t.Context())
	defer leave()
	h.onRead = func() {
		h.onRead = nil
		problem(t, a.do("POST", "/v1/groups/web/advice", ""), http.StatusTooManyRequests, fsm.Exhausted)
		leave()
	}
	if w := a.send(httptest.NewRequestWithContext(ctx, "POST", "http://localhost"+backtestOfWeb, nil)); w.Code != 499 {
		t.Errorf("a backtest whose client has left: %d %s", w.Code, w.Body)
	}
	want[client.Backtest](t, a.do("POST", backtestOfWeb, ""), http.StatusOK)
}

func TestCostStaysWithinTheTokensGroups(t *testing.T) {
	a := newAPI(t, func(c *httpapi.Config) { c.History, c.TokenFile = &halfMinute{}, tokenFile(t, goodTokens) })
	a.cluster.Must(fsm.CloseCluster{Key: make([]byte, 32)})
	a.cluster.Group("shop-a", nil)
	a.cluster.Group("shop-b", nil)
	token := a.makeToken(`{"name":"shop","role":"viewer","groups":["shop-*"]}`)
	first := want[client.List[client.Cost]](t, a.do("GET", "/v1/costs?limit=1", "", token), http.StatusOK)
	rest := want[client.List[client.Cost]](t, a.do("GET", "/v1/costs?cursor="+first.Next, "", token), http.StatusOK)
	if len(rest.Items) != 1 || rest.Items[0].Group != "shop-b" {
		t.Errorf("%+v", rest)
	}
	problem(t, a.do("GET", "/v1/groups/web/cost", "", token), http.StatusForbidden, fsm.Forbidden)
	problem(t, a.do("POST", backtestOfWeb, "", token), http.StatusForbidden, fsm.Forbidden)
}

func TestCostsIncludePools(t *testing.T) {
	a := newAPI(t, func(c *httpapi.Config) { c.History, c.TokenFile = &halfMinute{}, tokenFile(t, goodTokens) })
	a.cluster.Must(fsm.CloseCluster{Key: make([]byte, 32)})
	a.cluster.Group("shop-a", nil)
	all, scoped := a.makeToken(`{"name":"all","role":"viewer"}`), a.makeToken(`{"name":"shop","role":"viewer","groups":["shop-*"]}`)
	a.cluster.Replace(fsmtest.WithPoolRows(a.cluster.State(), []*fsm.NodePool{{Name: "workers"}}, nil))

	first := want[client.CostList](t, a.do("GET", "/v1/costs?limit=1", "", all), http.StatusOK)
	rest := want[client.CostList](t, a.do("GET", "/v1/costs?cursor="+first.Next, "", all), http.StatusOK)
	shop := want[client.CostList](t, a.do("GET", "/v1/costs", "", scoped), http.StatusOK)
	if len(first.Pools) != 1 || len(rest.Pools) != 0 || len(shop.Pools) != 0 {
		t.Errorf("first page %+v, second page %+v, with a token for some groups %+v", first, rest, shop)
	}
}

func TestBacktestChanges(t *testing.T) {
	a := newAPI(t, func(c *httpapi.Config) { c.History = &halfMinute{start: time.Now().Add(-48 * time.Hour)} })
	b := want[client.Backtest](t, a.do("POST", backtestOfWeb, `{"changes":[{"at":"15s","startup":"3m","maxThroughput":0.1}]}`), http.StatusOK)
	if len(b.Changes) != 1 || b.Runs[0].Violations < 40 || b.Runs[0].Violations > 60 {
		t.Errorf("half of the load should be late: %+v", b)
	}

	for _, change := range []string{`null`, `{"at":"1s"}`, `{"at":"1h","carries":30}`, `{"at":"1s","carries":0}`} {
		problem(t, a.do("POST", backtestOfWeb, `{"changes":[`+change+`]}`), http.StatusUnprocessableEntity, fsm.Invalid)
	}
}
