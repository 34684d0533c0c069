package docker

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/scaling/driver"
)

// staleAfter ends a stream of statistics that has fallen silent: policies must not see old values as new.
const staleAfter = 15 * time.Second

// sample is one of the statistics that the engine sends each second.
type sample struct {
	Read time.Time
	CPU  struct {
		Usage struct {
			Total time.Duration `json:"total_usage"`
		} `json:"cpu_usage"`
	} `json:"cpu_stats"`
	Memory struct {
		Usage, Limit float64
		Stats        map[string]float64
	} `json:"memory_stats"`
	Pids struct{ Current int } `json:"pids_stats"`
}

// since returns the usage since an earlier sample. Cached files that the kernel can drop do not count.
func (s sample) since(before sample, cores float64) *driver.Usage {
	used := max(0, s.Memory.Usage-cmp.Or(s.Memory.Stats["total_inactive_file"], s.Memory.Stats["inactive_file"]))
	u := &driver.Usage{RSSBytes: int64(used), MemoryPercent: 100 * used / max(1, s.Memory.Limit), Processes: s.Pids.Current}
	if u.HasCPU = !before.Read.IsZero() && s.Read.After(before.Read); u.HasCPU {
		u.CPUPercent = 100 * max(0, s.CPU.Usage.Total-before.CPU.Usage.Total).Seconds() / s.Read.Sub(before.Read).Seconds() / cmp.Or(cores, 1)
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
	body, err := d.engine.open(ctx, http.MethodGet, c.path("/stats"), nil)
	if err != nil {
		return
	}
	defer body.Close() //nolint:errcheck // only read
	var before sample
	for stream := json.NewDecoder(body); !c.hasEnded(); silence.Reset(staleAfter) {
		var s sample
		if stream.Decode(&s) != nil || s.Read.IsZero() {
			return
		}
		c.usage.Store(s.since(before, c.current().Cores))
		before = s
	}
}
