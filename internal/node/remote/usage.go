package remote

import (
	"context"
	"encoding/json"
	"iter"
	"maps"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// usageTimeout bounds the call to one node, so that a frozen one delays a listing only briefly.
const usageTimeout = time.Second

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
	u.cluster.Handle(callUsage, func(context.Context, []byte) ([]byte, error) {
		own := map[string]client.ProcessUsage{}
		for i, used := range source.Usage() {
			if used.HasCPU {
				own[i.ID] = client.ProcessUsage{CPU: used.Cores, MemoryBytes: used.RSSBytes}
			}
		}
		return json.Marshal(own)
	})
}

// Of returns the usage of the instances of some nodes, by ID. A node that does not respond is left out.
func (u *Usage) Of(ctx context.Context, nodes []string) map[string]client.ProcessUsage {
	var mu sync.Mutex
	var calls sync.WaitGroup
	all := map[string]client.ProcessUsage{}
	slots := make(chan struct{}, maxPulls)

	for _, node := range nodes {
		slots <- struct{}{}
		calls.Go(func() {
			its := u.ask(ctx, node)
			<-slots

			mu.Lock()
			defer mu.Unlock()
			maps.Copy(all, its)
		})
	}
	calls.Wait()
	return all
}

func (u *Usage) ask(ctx context.Context, node string) (its map[string]client.ProcessUsage) {
	ctx, cancel := context.WithTimeout(ctx, usageTimeout)
	defer cancel()

	response, err := u.cluster.Call(ctx, node, callUsage, nil)
	if err != nil || json.Unmarshal(response, &its) != nil {
		return nil
	}
	return its
}
