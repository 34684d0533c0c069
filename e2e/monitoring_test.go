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
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

const (
	alertsFile     = "../deploy/prometheus/alerts.yml"
	alertTestsFile = "../deploy/prometheus/alerts_test.yml"
	dashboardFile  = "../deploy/grafana/paceline.json"
)

// promQuery is an alert rule, or a query of the dashboard.
type promQuery struct {
	Alert, Expr  string
	LegendFormat string
	Annotations  map[string]string
}

func deployedQueries(t *testing.T) (all []promQuery) {
	t.Helper()
	var rules struct{ Groups []struct{ Rules []promQuery } }
	text, err := os.ReadFile(alertsFile)
	must(t, errors.Join(err, yaml.Unmarshal(text, &rules)))
	for _, g := range rules.Groups {
		all = append(all, g.Rules...)
	}
	alerts := len(all)
	var dashboard struct {
		Panels     []struct{ Targets []promQuery }
		Templating struct{ List []struct{ Query string } }
	}
	text, err = os.ReadFile(dashboardFile)
	must(t, errors.Join(err, json.Unmarshal(text, &dashboard)))
	for _, p := range dashboard.Panels {
		all = append(all, p.Targets...)
	}
	if alerts == 0 || len(all)-alerts != strings.Count(string(text), `"expr"`) {
		t.Fatalf("%d alerts and %d queries of panels are not all that the files have", alerts, len(all)-alerts)
	}
	for _, v := range dashboard.Templating.List {
		if m := regexp.MustCompile(`label_values\((.*), (\w+)\)`).FindStringSubmatch(v.Query); m != nil {
			all = append(all, promQuery{Expr: fmt.Sprintf("count by (%s) (%s)", m[2], m[1])})
		}
	}
	return all
}

// The parts of PromQL that the files use. Any other word counts as a metric, and so fails the test.
var (
	promGrouping = regexp.MustCompile(`\w+ by \(([^)]*)\)`)
	promSyntax   = regexp.MustCompile(promGrouping.String() + `|\w+\(|\[.*?\]| (and|or|unless) `)
	promSelector = regexp.MustCompile(`\b([A-Za-z_]\w*)(\{.*?"\})?`)
	promMatcher  = regexp.MustCompile(`(\w+)\s*[=!~]+\s*"(.*?)"`)
	promTemplate = regexp.MustCompile(`\{\{ ?(?:\$labels\.)?(\w+) ?\}\}`)
)

// exportedNames is a set of "metric", "metric label" and "metric label=value".
type exportedNames map[string]bool

// namesOf reads a node's /metrics, and adds what Prometheus adds to it.
func namesOf(scrape string) exportedNames {
	names := exportedNames{}
	for line := range strings.Lines(scrape + "up 1\n") {
		if m := promSelector.FindStringSubmatch(line); m != nil && line[0] != '#' {
			names[m[1]] = true
			for _, l := range promMatcher.FindAllStringSubmatch(m[2]+`job="paceline" instance=""`, -1) {
				names[m[1]+" "+l[1]], names[m[1]+" "+l[1]+"="+l[2]] = true, true
			}
		}
	}
	return names
}

// addListed adds values of a label that this node does not have, if a table in a page of the reference lists them.
func (names exportedNames) addListed(t *testing.T, page, values, label string) {
	text, err := os.ReadFile("../docs/reference/" + page + ".md")
	must(t, err)
	for _, m := range regexp.MustCompile("(?m)^\\| `("+values+")` ").FindAllSubmatch(text, -1) {
		names[label+"="+string(m[1])] = true
	}
}

// lacks returns the names that a query uses and the node does not export.
func (names exportedNames) lacks(q promQuery) (used []string) {
	var labels []string
	for _, m := range slices.Concat(promGrouping.FindAllStringSubmatch(q.Expr, -1), promTemplate.FindAllStringSubmatch(fmt.Sprint(q.LegendFormat, q.Annotations), -1)) {
		labels = append(labels, strings.Split(m[1], ", ")...)
	}
	for _, m := range promSelector.FindAllStringSubmatch(promSyntax.ReplaceAllString(q.Expr, " "), -1) {
		used = append(used, m[1])
		for _, label := range labels {
			used = append(used, m[1]+" "+label)
		}
		for _, l := range promMatcher.FindAllStringSubmatch(m[2], -1) {
			used = append(used, m[1]+" "+l[1])
			for value := range strings.SplitSeq(l[2], "|") {
				if !strings.HasPrefix(value, "$") { // a variable of the dashboard
					used = append(used, m[1]+" "+l[1]+"="+value)
				}
			}
		}
	}
	return slices.DeleteFunc(used, func(name string) bool { return names[name] })
}

// The alerts and the dashboard name only metrics, labels and values that a real node exports.
func TestMonitoringNames(t *testing.T) {
	inCI(t)
	t.Parallel()
	s := runningWithDurableKeys(t, 1)
	n, queries := s.nodes[0], deployedQueries(t)
	setExpiringCertificate(t, n, "shop-tls", "shop.test")
	for _, command := range []string{
		"deploy web --command @sample --cpu 0.1 --host shop.test --https-secret shop-tls --https-wait 0 --detach",
		"deploy blog --command @sample --cpu 0.1 --host blog.test --detach",
		"keyspace create carts --shards 16 --quota 1", "keyspace create files --shards 16 --owners web",
		"deploy db --command @sample --cpu 0.1 --volume data --detach", // it is in no backup
		"deploy broken --command @sample --cpu 1000 --detach",          // a problem, for paceline_status_finding
	} {
		if out, code := paceline(t.Context(), append(strings.Fields(command), "--endpoint", n.api())...); code != 0 {
			t.Fatalf("%s: %s", command, out)
		}
	}
	_, err := n.cli().PutKey(t.Context(), "carts", "large", make([]byte, 900<<10), 0) // for quota_low
	must(t, err)

	var names exportedNames
	eventually(t, settleDeadline, "the node exports all names", func() error { // an instance's use comes with its first samples
		visit, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.traffic()+"/", nil)
		must(t, err)
		visit.Host = "blog.test"
		page, err := n.http.Do(visit) // a group's histogram comes with its first request
		must(t, err)
		must(t, page.Body.Close())
		if err := workOnDurableKeys(s, `"bug"`); err != nil {
			return err
		}

		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.api()+"/metrics", nil)
		must(t, err)
		res, err := n.http.Do(req)
		must(t, err)
		scrape, err := readAll(res.Body, nil)
		names = namesOf(string(scrape))
		names.addListed(t, "monitoring", `changes_\w+|memory_low|disk_limit_near`, "paceline_status_finding code")
		names.addListed(t, "turns", `gap|lost`, "paceline_listeners_closed_total reason")
		for _, q := range queries {
			if missing := names.lacks(q); len(missing) > 0 {
				err = errors.Join(err, fmt.Errorf("%s: there is no %q", q.Expr, missing))
			}
		}
		return err
	})
	for _, planted := range []promQuery{
		{Expr: `up or rate(paceline_proxy_request_total[5m])`},
		{Expr: `paceline_proxy_requests_total{service=~"$group"}`},
		{Expr: `paceline_proxy_requests_total{code=~"4xx|500"}`},
		{Expr: `max by (job, service) (paceline_group_healthy)`},
		{Expr: `up`, LegendFormat: "{{group}}"},
		{Expr: `up`, Annotations: map[string]string{"summary": "{{ $labels.group }}"}},
	} {
		if missing := names.lacks(planted); len(missing) != 1 {
			t.Errorf("%v has one wrong name, found %q", planted, missing)
		}
	}

	t.Run("durable keys have data", func(t *testing.T) { testDurableData(t, s, queries) })
}

// Prometheus parses each expression, and each alert fires at its fault and not before.
func TestMonitoringRules(t *testing.T) {
	inCI(t)
	tier.RequireProgram(t, "promtool")
	t.Parallel()
	promtool := func(args ...string) error {
		if out, err := exec.CommandContext(t.Context(), "promtool", args...).CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	}
	parse := func(queries ...promQuery) error {
		rules, file := "groups:\n- name: all\n  rules:\n", filepath.Join(t.TempDir(), "rules.yml")
		for k, q := range queries {
			rules += fmt.Sprintf("  - {record: query%d, expr: %q}\n", k, strings.ReplaceAll(q.Expr, "$__rate_interval", "1m"))
		}
		must(t, os.WriteFile(file, []byte(rules), 0o600))
		return promtool("check", "rules", file)
	}
	queries := deployedQueries(t)
	must(t, parse(queries...))
	if parse(promQuery{Expr: "rate(up)"}) == nil {
		t.Error("a rate without a range is accepted")
	}
	must(t, promtool("check", "config", "../deploy/prometheus/prometheus.yml"))
	must(t, promtool("test", "rules", alertTestsFile))
	cases, err := os.ReadFile(alertTestsFile)
	must(t, err)
	for _, q := range queries {
		if q.Alert != "" && !strings.Contains(string(cases), `"`+q.Alert+`"`) {
			t.Errorf("%s has no case in %s", q.Alert, alertTestsFile)
		}
	}
}
