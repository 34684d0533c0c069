package node_test

import (
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// Each node tells what all nodes have counted, and who has not answered.
func TestTrafficOfAllNodes(t *testing.T) {
	t.Parallel()
	nodes := threeNodes(t, true)
	web := &http.Client{Timeout: patience}
	defer web.CloseIdleConnections()
	var requests sync.WaitGroup // each waits in the queue for a second
	for _, n := range nodes {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+n.Traffic()+"/", nil)
		must(t, err)
		requests.Go(func() {
			if res, err := web.Do(req); err == nil { // an error of the proxy: nothing listens there
				_ = res.Body.Close()
			}
		})
	}
	requests.Wait()

	c := clientOf(t, nodes[0])
	defer c.Close()
	read := func(since time.Time) *client.Traffic {
		got, err := c.Traffic(t.Context(), client.WithSince(since))
		must(t, err)
		return got
	}
	var all *client.Traffic
	eventually(t, "three requests are told", func() bool {
		all = read(time.UnixMilli(0))
		sum := 0.0
		if web := all.Groups["web"]; web != nil {
			for _, v := range web.Requests {
				sum += v * float64(all.StepMs) / 1000
			}
		}
		return len(all.Missing) == 0 && sum > 2.9
	})
	last := all.At[len(all.At)-1]
	if more := read(time.UnixMilli(last)); slices.ContainsFunc(more.At, func(at int64) bool { return at <= last }) {
		t.Errorf("what came after %d: %v", last, more.At)
	}
	propose(t, nodes, fsm.RegisterNode{Node: fsm.Node{Name: "n9", Incarnation: 1, Drivers: []string{"process"}}})
	eventually(t, "n9 is missing", func() bool { return slices.Equal(read(time.UnixMilli(last)).Missing, []string{"n9"}) })
}
