package httpapitest

import (
	"context"
	"sync"

	"github.com/pacelinehq/paceline/scaling/history"
)

// History runs the real history of a cluster of one in a directory, until stop is called.
func History(c *Cluster, dir string) (s *history.Store, stop func()) {
	s = history.New(history.Config{Dir: dir, Node: c.Name, Cluster: c, Peers: alone{}})
	ctx, cancel := context.WithCancel(context.Background())
	var run sync.WaitGroup
	run.Go(func() { s.Run(ctx) })
	return s, func() {
		cancel()
		run.Wait()
	}
}

type alone struct{}

// AskHistory implements [history.Peers]. Any other node has nothing.
func (alone) AskHistory(context.Context, string, []byte) ([]byte, error) { return []byte("{}"), nil }
