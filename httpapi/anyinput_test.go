package httpapi_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

var firstSeed = flag.Int("seed", 0, "the first seed of TestAnyInput")

const (
	// clientPatience is how long the client follows a stream or a blocking read, in virtual time.
	clientPatience = 3 * time.Second
	// statusClientGone is what a recorder sees if its client has left before the response.
	statusClientGone = 499
)

// wideReads show much of the state at once, so that one row that cannot be shown breaks them.
var wideReads = []string{"get-status", "get-state", "list-costs", "export", "list-events", "get-group-status"}

// TestAnyInput sends requests that are drawn from the document's schemas to every operation. None gets 500, nor does
// a read of what it has stored, and every response fits the document.
func TestAnyInput(t *testing.T) {
	tier.Require(t, tier.CI)
	tier.SkipWithRaceDetector(t)
	c := readContract(t, newAPI(t))
	var sent, accepted int
	for k := range tier.Seeds(1, 1, 50) {
		seed := *firstSeed + k
		for _, r := range httpapi.Routes() {
			t.Run(fmt.Sprint(r.ID, "/", seed), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					run := inputRun{fixture: newFixture(t, r.ID), contract: c, op: operationOf(t, r.ID)}
					run.random = rand.New(rand.NewPCG(uint64(seed), xxh3.HashString(r.ID)))
					must(t, run.all())
					sent += run.sent
					accepted += run.accepted
				})
			})
		}
	}

	t.Logf("%d of %d drawn requests were accepted", accepted, sent)
	if sent > 1000 && accepted < sent/5 {
		t.Error("too few requests get past validation")
	}
}

// inputRun sends the requests of one seed to one operation.
type inputRun struct {
	*fixture
	contract       *contract
	op             documented
	random         *rand.Rand
	sent, accepted int
}

func (run *inputRun) all() error {
	requests := extremes(run.fixture, run.op)
	for k := range run.draws() {
		oddness := []float64{0, 0.3, 0.7}[k%3]
		requests = append(requests, drawer{run.random, oddness}.request(run.fixture, run.op))
	}

	for _, r := range requests {
		before := run.cluster.State().Index()
		status, err := run.check(run.op, r)
		if err != nil {
			return err
		}

		run.sent++
		if status >= 300 {
			continue
		}
		run.accepted++
		if run.cluster.State().Index() == before && run.op.OperationID != "import-history" {
			continue
		}
		run.replaceInstances()
		if err := run.readBack(); err != nil {
			return fmt.Errorf("after %s:\n%w", r, err)
		}
	}
	return nil
}

// draws returns the number of random requests of one seed, to which each field of the body adds.
func (run *inputRun) draws() int {
	perOperation, perField := tier.Pick(6, 6, 15), tier.Pick(1, 1, 3)
	if body, hasBody := run.op.RequestBody.Content[run.media]; hasBody {
		return perOperation + perField*countFields(body.Schema)
	}
	return perOperation
}

func countFields(s *schema) (n int) {
	for _, field := range s.resolved().Properties {
		if !field.ReadOnly {
			n += 1 + countFields(field)
		}
	}
	return n
}

// replaceInstances runs the version that the group web has now, as a leader would: some reads compute with what runs.
func (run *inputRun) replaceInstances() {
	s := run.cluster.State()
	g, exists := s.Groups.Get("web")
	if !exists || run.op.OperationID != "deploy-group" {
		return
	}

	for id, i := range s.InstancesOf(g.Name) {
		if !i.State.Terminal() {
			run.cluster.Report(id, fsm.Failed, "")
		}
	}
	launch := fsm.LaunchInstances{Group: g.Name, Term: fsmtest.Term}
	for _, node := range []string{"n2", "n3"} {
		launch.Launches = append(launch.Launches, fsm.Launch{ID: fmt.Sprint(node, "-", s.Index()), Node: node})
	}
	_, _ = run.cluster.Propose(run.t.Context(), launch) // the drawn group may have no room for them
}

// readBack reads what a write may have changed: its own path, the wide reads, and a few others.
func (run *inputRun) readBack() error {
	for _, r := range allRoutes {
		isLikely := r.Path == run.op.Path || slices.Contains(wideReads, r.ID)
		if r.Method != http.MethodGet || r.ID == "openapi" || (!isLikely && run.random.IntN(30) > 0) {
			continue
		}
		if _, err := run.check(operationOf(run.t, r.ID), drawnRequest{method: r.Method, path: run.fill(r.Path)}); err != nil {
			return err
		}
	}
	return nil
}

// check sends a request, and returns the status of a response that keeps the contract.
func (run *inputRun) check(op documented, r drawnRequest) (int, error) {
	ctx, cancel := context.WithTimeout(run.t.Context(), clientPatience)
	defer cancel()
	w := run.send(newRequest(r.method, r.path, r.body, r.headers...).WithContext(ctx))

	if err := checkResponse(run.contract, op, w); err != nil {
		return w.Code, fmt.Errorf("%s:\n%w\n%.3000s", r, err, run.log)
	}
	return w.Code, nil
}

func checkResponse(c *contract, op documented, w *httptest.ResponseRecorder) error {
	switch {
	case w.Code == statusClientGone:
		return nil
	case w.Code == http.StatusInternalServerError:
		return errors.New(w.Body.String())
	}
	return c.mismatch(op.Method, op.Path, w)
}

var allRoutes = httpapi.Routes()

func TestAnyInputFindsAPlanted500(t *testing.T) {
	tier.Require(t, tier.CI)
	c := readContract(t, newAPI(t))
	synctest.Test(t, func(t *testing.T) {
		run := inputRun{fixture: newFixture(t, "scale-group"), contract: c, op: operationOf(t, "scale-group"), random: rand.New(rand.NewPCG(1, 1))}
		run.cluster.Refuse = func(cmd fsm.Command) error {
			if !strings.Contains(fmt.Sprint(cmd), "sale") { // the reason of the example
				panic("planted")
			}
			return nil
		}
		if err := run.all(); err == nil || !strings.Contains(err.Error(), "planted") {
			t.Errorf("got %v", err)
		}
	})
}
