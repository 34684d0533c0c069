package remote

import (
	"context"
	"iter"
	"maps"
	"sync"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/rpc"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// UsageSource has the last measurements of this node's instances.
type UsageSource interface {
	Usage() iter.Seq2[*fsm.Instance, driver.Usage]
}

// Usage fetches from nodes what their instances use.
type Usage struct{ cluster Cluster }

// NewUsage returns the client.
func NewUsage(c Cluster) *Usage { return &Usage{cluster: c} }

// Serve responds with the usage of this node's instances, by ID.
func (u *Usage) Serve(source UsageSource) {
	callUsage.Serve(u.cluster, func(context.Context, rpc.None) (map[string]client.ProcessUsage, error) {
		own := map[string]client.ProcessUsage{}
		for i, used := range source.Usage() {
			if used.HasCPU {
				own[i.ID] = client.ProcessUsage{CPU: used.Cores, MemoryBytes: used.RSSBytes, OpenFiles: used.OpenFiles, OpenFilesLimit: used.OpenFilesLimit}
			}
		}
		return own, nil
	})
}

// Of returns the usage of the instances of some nodes, by ID. A node that does not respond is left out.
func (u *Usage) Of(ctx context.Context, nodes []string) map[string]client.ProcessUsage {
	var mu sync.Mutex
	var calls sync.WaitGroup
	all := map[string]client.ProcessUsage{}
	slots := make(chan struct{}, rpc.MaxPulls)

	for _, node := range nodes {
		slots <- struct{}{}
		calls.Go(func() {
			usage, err := callUsage.Ask(ctx, u.cluster.Call, node, rpc.None{})
			<-slots
			if err != nil {
				return
			}

			mu.Lock()
			defer mu.Unlock()
			maps.Copy(all, usage)
		})
	}
	calls.Wait()
	return all
}
