package client_test

import (
	"context"
	"log"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// startExampleCluster serves the real API over a state with group web and keyspace orders. Rollouts of group shop succeed.
func startExampleCluster() (endpoints []string, stop func()) {
	cluster := httpapitest.New("n1")
	httpapitest.Web(cluster)
	cluster.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "orders"}})

	api, err := httpapi.New(httpapi.Config{Node: "n1", Cluster: cluster, Status: cluster.Status, Open: httpapitest.Open, Keys: httpapitest.Keys{}})
	if err != nil {
		log.Fatal(err)
	}
	api.Start()
	server := httptest.NewServer(api)

	ctx, cancel := context.WithCancel(context.Background())
	var leader sync.WaitGroup
	leader.Go(func() { finishRollouts(ctx, cluster) })

	return []string{server.URL}, func() {
		cancel()
		leader.Wait()
		_ = api.Shutdown(context.Background())
		server.Close()
	}
}

// finishRollouts stands in for the leader and the nodes.
func finishRollouts(ctx context.Context, cluster *httpapitest.Cluster) {
	for s := cluster.State(); s != nil; s, _ = cluster.WaitIndex(ctx, s.Index()+1) {
		if s.ActiveRollout("shop") != nil {
			succeeded := fsm.RolloutProgress{State: fsm.RolloutSucceeded}
			cluster.Must(fsm.AdvanceRollout{Group: "shop", Term: fsmtest.Term, Revision: fsm.AnyRevision, RolloutProgress: succeeded})
		}
	}
}

func exampleClient() (ctx context.Context, c *client.Client, stop func()) {
	endpoints, stopCluster := startExampleCluster()
	c, err := client.New(client.Config{Endpoints: endpoints})
	if err != nil {
		log.Fatal(err)
	}

	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	return ctx, c, func() {
		cancel()
		c.Close()
		stopCluster()
	}
}

func TestTheManualShowsTheExamples(t *testing.T) {
	page, err := os.ReadFile("../docs/go-client.md")
	must(t, err)
	source, err := os.ReadFile("example_test.go")
	must(t, err)

	oneLine := func(code []byte) string { return strings.Join(strings.Fields(string(code)), " ") }
	blocks := regexp.MustCompile("(?s)```go\n(.*?)```").FindAllSubmatch(page, -1)
	if len(blocks) == 0 {
		t.Fatal("the page has no Go")
	}
	for _, block := range blocks {
		if !strings.Contains(oneLine(source), oneLine(block[1])) {
			t.Errorf("no example has this code:\n%s", block[1])
		}
	}
}
