//go:build linux

package e2e_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// timedAlerts measure the machine that runs the test, which may well be slow.
const timedAlerts = "PacelineSlowHeartbeats|PacelineSlowDisk|PacelineSlowCommits|PacelineKeysBusy"

// One round of work between two scrapes is repeated each minute of promtool's virtual time. No alert may even be
// pending then, however long it would have to last to fire.
func TestNoAlertOnAHealthyCluster(t *testing.T) {
	inCI(t)
	tier.RequireProgram(t, "promtool")
	t.Parallel()

	s := runningWithDurableKeys(t, 3)
	f := s.fleet
	for _, command := range []string{
		"deploy web --command @sample --cpu 0.1 --min 2 --max 2 --host shop.test", "keyspace create carts --shards 16",
	} {
		if out, code := paceline(t.Context(), append(strings.Fields(command), "--endpoint", f.nodes[0].api())...); code != 0 {
			t.Fatalf("%s: %s", command, out)
		}
	}

	// A round is repeated if the load of the machine has disturbed it, as by an election. A wrong rule fails them all.
	eventually(t, settleDeadline, "a round without an alert", func() error {
		before := scrapeAll(t, f)
		if err := errors.Join(workOnDurableKeys(s, `"hello"`), workWithMistakes(f)); err != nil {
			return err
		}
		return checkNoAlert(t, before, scrapeAll(t, f))
	})
}

// workWithMistakes sends good and bad requests through every node, and transfers the leadership.
func workWithMistakes(f *fleet) error {
	ctx := f.t.Context()
	if _, err := f.leader().cli().TransferLeadership(ctx, ""); err != nil {
		return err
	}
	f.leader()

	const template = `{"driver":"process","command":"@sample","environment":{"NODE":%q}}`
	for _, n := range f.nodes {
		for k := range 10 {
			_, errKey := n.cli().PutKey(ctx, "carts", strconv.Itoa(k), []byte("full"), 0)
			_, errWrite := n.call(http.MethodPut, "/v1/templates/spare", fmt.Sprintf(template, n.name))
			if err := errors.Join(errKey, errWrite, n.request(ctx, "shop.test", "/")); err != nil {
				return err
			}
		}

		for _, m := range []struct {
			method, path, body string
			options            []client.Option
			want               fsm.Kind
		}{
			{http.MethodDelete, "/v1/groups/none", "", nil, fsm.NotFound},
			{http.MethodDelete, "/v1/templates/web", "", nil, fsm.Conflict},
			{http.MethodDelete, "/v1/templates/spare", "", []client.Option{client.IfRevision(1)}, fsm.StaleRevision},
			{http.MethodPut, "/v1/groups/web", `{"template":"web","minSize":3,"maxSize":1}`, nil, fsm.Invalid},
			{http.MethodGet, "/v1/keyspaces/carts/keys/none", "", nil, fsm.NotFound},
		} {
			if _, err := n.call(m.method, m.path, m.body, m.options...); client.CodeOf(err) != m.want {
				return fmt.Errorf("%s %s: got %v, want %s", m.method, m.path, err, m.want)
			}
		}
		if n.request(ctx, "unknown.test", "/") == nil {
			return errors.New("an unknown host is served")
		}
	}
	return nil
}

// scrapedSample is the value of a series. The series of histograms count up, as counters do.
type scrapedSample struct {
	value     float64
	isCounter bool
}

// scrapeAll returns the series that the alert rules or the dashboard name, with the labels that Prometheus adds.
func scrapeAll(t *testing.T, f *fleet) map[string]scrapedSample {
	queries := fmt.Sprint(deployedQueries(t))
	samples := map[string]scrapedSample{}
	for _, n := range f.nodes {
		target := fmt.Sprintf(`{job="paceline",instance=%q`, n.name)
		text := string(n.metricsText(t.Context()))
		if text != "" {
			samples["up"+target+"}"] = scrapedSample{value: 1}
		}

		isCounter := false
		for line := range strings.Lines(text) {
			fields := strings.Fields(line)
			if strings.HasPrefix(line, "# TYPE") {
				isCounter = slices.Contains([]string{"counter", "histogram"}, fields[3])
			}
			name, _, _ := strings.Cut(fields[0], "{")
			if name == "#" || !strings.Contains(queries, name) {
				continue
			}

			last := fields[len(fields)-1]
			value, err := strconv.ParseFloat(last, 64)
			must(t, err)
			labels := strings.Trim(strings.TrimSuffix(line[len(name):], " "+last+"\n"), "{}")
			labels = strings.Replace(labels, `instance="`, `exported_instance="`, 1)
			samples[name+target+","+labels+"}"] = scrapedSample{value, isCounter}
		}
	}
	return samples
}

func checkNoAlert(t *testing.T, before, after map[string]scrapedSample) error {
	return evaluate(t, before, after,
		promCase{`ALERTS{alertname!~"` + timedAlerts + `"}`, nil},
		// The rules have had something to ignore.
		promCase{`count(rate(paceline_cluster_proposals_total{outcome="rejected"}[2m]) > 0)`, []float64{3}},
		promCase{`sum(increase(paceline_cluster_leader_gains_total[15m])) > bool 4`, []float64{1}},
		promCase{`sum(increase(paceline_listeners_closed_total[15m])) > bool 0`, []float64{1}},
	)
}

// promCase is an expression, with the values of the series without labels that it must return.
type promCase struct {
	expr string
	want []float64
}

// evaluate has promtool run the rules and check some cases, on counters that go on as between two scrapes, and on the last gauges.
func evaluate(t *testing.T, before, after map[string]scrapedSample, cases ...promCase) error {
	type object = map[string]any
	const minutes = 20 // more than the longest range of a rule

	var input []object
	for series, s := range after {
		step := 0.0
		if s.isCounter {
			step = s.value - before[series].value
		}
		input = append(input, object{"series": series, "values": fmt.Sprintf("%f+%fx%d", s.value, step, minutes)})
	}

	var tests []object
	for _, c := range cases {
		var samples []object
		for _, value := range c.want {
			samples = append(samples, object{"value": value})
		}
		tests = append(tests, object{"expr": c.expr, "eval_time": fmt.Sprint(minutes, "m"), "exp_samples": samples})
	}

	rules, err := filepath.Abs(alertsFile)
	must(t, err)
	text, err := json.Marshal(object{"rule_files": []string{rules}, "tests": []object{{
		"interval": "1m", "input_series": input, "promql_expr_test": tests,
	}}})
	must(t, err)

	file := filepath.Join(t.TempDir(), "scraped_test.yml") // JSON is YAML
	must(t, os.WriteFile(file, text, 0o600))
	if out, err := exec.CommandContext(t.Context(), "promtool", "test", "rules", file).CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}
