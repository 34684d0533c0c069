package nodereport

import (
	"cmp"
	"context"
	"iter"
	"sync/atomic"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// Resources follows what a node's instances and its machine use.
type Resources struct {
	Instances iter.Seq2[*fsm.Instance, driver.Usage]
	// Machine may be nil.
	Machine *Machine

	last atomic.Value
}

// Run observes the last measurements at each step, until ctx ends.
func (r *Resources) Run(ctx context.Context) {
	var trends map[string]*diagnosis.Trend
	for async.Sleep(ctx, diagnosis.Step) {
		var uses []client.ResourceUse
		kept := map[string]*diagnosis.Trend{}
		r.measure(func(instance, resource string, used, limit int64) {
			if limit > 0 {
				key := instance + resource
				kept[key] = cmp.Or(trends[key], &diagnosis.Trend{})
				uses = append(uses, kept[key].Observe(client.ResourceUse{Instance: instance, Resource: resource, Used: used, Limit: limit}))
			}
		})

		trends = kept
		r.last.Store(uses)
	}
}

func (r *Resources) measure(visit func(instance, resource string, used, limit int64)) {
	for i, u := range r.Instances {
		visit(i.ID, client.ResourceDescriptors, u.OpenFiles, u.OpenFilesLimit)
		if u.HasCPU {
			visit(i.ID, client.ResourceCPU, int64(u.CPUPercent), 100)
		}
		if u.MemoryPercent > 0 {
			visit(i.ID, client.ResourceMemory, u.RSSBytes, int64(100*float64(u.RSSBytes)/u.MemoryPercent))
		}
	}

	if r.Machine == nil || r.Machine.PressureAfter == 0 {
		return
	}
	if last := r.Machine.last.Load(); last != nil {
		u := last.machine.Usage
		visit("", client.ResourceMemory, u.MemoryBytes, u.MemoryTotalBytes)
		visit("", client.ResourceDescriptors, u.OpenFiles, u.OpenFilesLimit)
		visit("", client.ResourceDisk, u.DiskBytes, u.DiskTotalBytes)
	}
}

// Recent returns the last observation. The caller must not change it.
func (r *Resources) Recent() []client.ResourceUse {
	uses, _ := r.last.Load().([]client.ResourceUse)
	return uses
}
