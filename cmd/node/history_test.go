package node_test

import (
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/fsm"
)

// The log does not have an import, so a node that was away can only get it from the others.
func TestHistoryOfANodeThatWasAway(t *testing.T) {
	t.Parallel()
	configs := threeConfigs(t)
	for k := range configs {
		configs[k].EvaluationInterval = 100 * time.Millisecond
	}
	nodes := startWith(t, true, configs)
	propose(t, nodes, template("web", fsm.HealthCheck{Type: fsm.CheckTTL, TTL: fsm.Duration(time.Hour)}), group("web", 0))
	eventually(t, "all nodes are known", func() bool {
		s := nodes[0].Cluster().State()
		return s.Nodes.Len() == 3
	})
	must(t, nodes[2].Stop(t.Context()))
	propose(t, nodes, fsm.PutPolicy{Policy: fsm.Policy{Group: "web", Name: "ahead", Type: fsm.PolicyPredictive, Metric: "queue", Target: 10}})
	done, err := clientOf(t, nodes[0]).ImportHistory(t.Context(), "web", []byte("t_seconds,queue\n0,41\n60,42\n"))
	if err != nil || !slices.Equal(done.Missing, []string{"n3"}) {
		t.Fatalf("import: %+v, %v", done, err)
	}
	has := func(n *node.Node, step, text string) bool {
		body, err := clientOf(t, n).ExportHistory(t.Context(), "web", client.WithFilter("step", step))
		if err != nil {
			return false
		}
		defer body.Close()
		csv, _ := io.ReadAll(body)
		return strings.Contains(string(csv), text)
	}
	back := startWith(t, true, []config.Config{configs[2]})[0]
	for _, n := range []*node.Node{nodes[1], back} {
		eventually(t, "the node has the import and the evaluations", func() bool { return has(n, "1m", ",42,42,") && has(n, "10s", "Z,0,0") })
	}
}
