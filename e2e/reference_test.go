//go:build linux

package e2e_test

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

// TestMetricsReference checks the reference page, which is generated from the sources, against a
// running node: every metric that the node exports is listed, with its type and labels.
func TestMetricsReference(t *testing.T) {
	t.Parallel()
	inCI(t)
	page, err := os.ReadFile("../docs/reference/metrics.md")
	must(t, err)

	f := running(t, 1, "--dns-addr", "on")
	n := f.nodes[0]
	f.keyspace(fsm.Keyspace{Name: "orders", Shards: 16, Replicas: 1})
	for _, command := range []string{"template create web --command @sample", "group create web --template web --min 1 --max 1 --sessions sticky --wait"} {
		if out, code := paceline(t.Context(), append([]string{"-e", n.api()}, strings.Fields(command)...)...); code != 0 {
			t.Fatalf("%s: exit status %d: %s", command, code, out)
		}
	}

	var scrape string
	eventually(t, settleDeadline, "metrics of the instance", func() error {
		resp, err := n.http.Get("http://" + n.api() + "/metrics")
		if err != nil {
			return err
		}
		raw, err := readAll(resp.Body, nil)
		scrape = string(raw)
		if resp.StatusCode != http.StatusOK || !strings.Contains(scrape, "paceline_instance_memory_bytes{") {
			return errors.Join(err, errors.New("they are not there"))
		}
		return err
	})
	for _, row := range unlistedMetrics(string(page), scrape) {
		t.Errorf("docs/reference/metrics.md has no row %s: run make docs, or extend metricHelpers in internal/testing/manual", row)
	}

	for _, planted := range []string{
		"# TYPE paceline_planted gauge\npaceline_planted 1\n",
		"# TYPE paceline_cluster_term counter\npaceline_cluster_term 1\n",
		"# TYPE paceline_cluster_term gauge\npaceline_cluster_term{planted=\"x\"} 1\n",
	} {
		if len(unlistedMetrics(string(page), planted)) != 1 {
			t.Errorf("not noticed:\n%s", planted)
		}
	}
}

var (
	metricFamily = regexp.MustCompile(`# TYPE (paceline_\w+) (\w+)\n(.*)`)
	metricLabel  = regexp.MustCompile(`[{,](\w+)="`)
)

// unlistedMetrics returns the table rows that the page should have for a scrape, and lacks.
func unlistedMetrics(page, scrape string) []string {
	var missing []string
	for _, m := range metricFamily.FindAllStringSubmatch(scrape, -1) {
		labels := map[string]bool{}
		for _, label := range metricLabel.FindAllStringSubmatch(m[3], -1) {
			labels[label[1]] = true
		}
		delete(labels, "le") // of a histogram's buckets

		row := fmt.Sprintf("| `%s` | %s | %s |", m[1], m[2], strings.Join(slices.Sorted(maps.Keys(labels)), ", "))
		if !strings.Contains(page, row) {
			missing = append(missing, row)
		}
	}
	return missing
}
