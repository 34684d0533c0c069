package docker

import (
	"cmp"
	"context"
	"encoding/json"
	"time"

	containertypes "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/pacelinehq/paceline/scaling/driver"
)

// staleAfter ends a stream of statistics that has fallen silent: policies must not see old values as new.
const staleAfter = 15 * time.Second

// sample is one of the statistics that the engine sends each second.
type sample containertypes.StatsResponse

// since returns the usage since an earlier sample. Cached files that the kernel can drop do not count.
func (s sample) since(before sample, cores float64) *driver.Usage {
	memory := s.MemoryStats
	cached := cmp.Or(memory.Stats["total_inactive_file"], memory.Stats["inactive_file"])
	used := max(0, float64(memory.Usage)-float64(cached))
	u := &driver.Usage{RSSBytes: int64(used), MemoryPercent: 100 * used / max(1, float64(memory.Limit)), Processes: int(s.PidsStats.Current)}

	u.HasCPU = !before.Read.IsZero() && s.Read.After(before.Read)
	if u.HasCPU {
		busy := time.Duration(s.CPUStats.CPUUsage.TotalUsage) - time.Duration(before.CPUStats.CPUUsage.TotalUsage)
		u.Cores = max(0, busy).Seconds() / s.Read.Sub(before.Read).Seconds()
		u.CPUPercent = 100 * u.Cores / cmp.Or(cores, 1)
	}
	return u
}

// Stats implements [driver.Driver]. It answers from a stream, because a single question takes the engine up to a second.
func (d *Driver) Stats(_ context.Context, id string) (driver.Usage, error) {
	c, err := d.getRunning(id)
	if err != nil {
		return driver.Usage{}, err
	}
	if !c.measured.Swap(true) {
		d.tasks.Go(func() { d.measure(c) })
	}
	if u := c.usage.Load(); u != nil {
		return *u, nil
	}
	return driver.Usage{}, unavailable("has no statistics for instance %s yet", id)
}

// measure keeps a container's usage current, until it ends or the stream breaks.
func (d *Driver) measure(c *container) {
	defer c.measured.Store(false)
	defer c.usage.Store(nil)
	ctx, cancel := context.WithCancel(d.life)
	defer cancel()
	silence := time.AfterFunc(staleAfter, cancel)
	defer silence.Stop()

	// The next call of Stats opens a new stream, whatever has ended this one.
	_ = d.engine.stream(ctx, func(ctx context.Context, api *client.Client) error {
		stats, err := api.ContainerStats(ctx, c.name, client.ContainerStatsOptions{Stream: true})
		if err != nil {
			return err
		}
		defer stats.Body.Close() //nolint:errcheck // only read

		var before sample
		for stream := json.NewDecoder(stats.Body); !c.hasEnded(); silence.Reset(staleAfter) {
			var s sample
			if err := stream.Decode(&s); err != nil || s.Read.IsZero() {
				return err
			}
			c.usage.Store(s.since(before, c.current().Cores))
			before = s
		}
		return nil
	})
}
