package docker

import (
	"cmp"
	"context"
	"encoding/json"
	"strconv"
	"sync"
	"time"

	containertypes "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/pacelinehq/paceline/internal/sys/cgroup"
	"github.com/pacelinehq/paceline/internal/sys/openfiles"
	"github.com/pacelinehq/paceline/scaling/driver"
)

const (
	// staleAfter ends a stream of statistics that has fallen silent: policies must not see old values as new.
	staleAfter = 15 * time.Second
	// minSampleGap is the shortest time over which CPU time makes a rate.
	minSampleGap = 500 * time.Millisecond
)

// sample is what a container had used at a time.
type sample struct {
	cgroup.Usage
	at time.Time
}

// sampleOf converts the statistics that the engine sends.
func sampleOf(s *containertypes.StatsResponse) sample {
	memory := s.MemoryStats
	cached := cmp.Or(memory.Stats["total_inactive_file"], memory.Stats["inactive_file"])
	return sample{at: s.Read, Usage: cgroup.Usage{
		CPU:         time.Duration(s.CPUStats.CPUUsage.TotalUsage),
		Memory:      max(0, int64(memory.Usage)-int64(cached)),
		MemoryLimit: int64(memory.Limit),
		Processes:   int(s.PidsStats.Current),
	}}
}

// since returns the usage since an earlier sample.
func (s sample) since(before sample, cores float64) driver.Usage {
	u := driver.Usage{RSSBytes: s.Memory, MemoryPercent: 100 * float64(s.Memory) / float64(max(1, s.MemoryLimit)), Processes: s.Processes}

	u.HasCPU = !before.at.IsZero() && s.at.After(before.at)
	if u.HasCPU {
		u.Cores = max(0, s.CPU-before.CPU).Seconds() / s.at.Sub(before.at).Seconds()
		u.CPUPercent = 100 * u.Cores / cmp.Or(cores, 1)
	}
	return u
}

// meter has the last two samples of a container, from its cgroup or from a stream.
type meter struct {
	mu sync.Mutex
	// isAsking is set while the engine is asked for the cgroup or for a stream.
	isAsking     bool
	cgroup       *cgroup.Group
	before, last sample
	files        openfiles.Meter
}

// add takes a sample. The caller holds mu, as for readCgroup and reset.
func (m *meter) add(s sample) { m.before, m.last = m.last, s }

func (m *meter) reset() { m.cgroup, m.before, m.last = nil, sample{}, sample{} }

func (m *meter) readCgroup() {
	if m.cgroup == nil || time.Since(m.last.at) < minSampleGap {
		return
	}

	if u, ok := m.cgroup.Read(); ok {
		m.add(sample{u, time.Now()})
	} else {
		m.reset()
	}
}

// Stats implements [driver.Driver]. It never waits for the engine.
func (d *Driver) Stats(_ context.Context, id string) (driver.Usage, error) {
	c, err := d.getRunning(id)
	if err != nil {
		return driver.Usage{}, err
	}
	cores := c.current().Cores

	m := &c.meter
	m.mu.Lock()
	defer m.mu.Unlock()

	m.readCgroup()
	if m.cgroup == nil && !m.isAsking {
		m.isAsking = true
		d.tasks.Go(func() { d.measure(c) })
	}
	if m.last.at.IsZero() {
		return driver.Usage{}, unavailable("has no statistics for instance %s yet", id)
	}

	u := m.last.since(m.before, cores)
	if m.cgroup != nil { // the engine's statistics have no descriptors
		files := m.files.Fullest(m.cgroup.PIDs())
		u.OpenFiles, u.OpenFilesLimit = files.Open, files.Limit
	}
	return u, nil
}

// measure finds a container's cgroup. A node that cannot see it, as from another container, streams the engine's
// statistics, which costs the engine about half a percent of a core. After a failure, the next call of Stats begins anew.
func (d *Driver) measure(c *container) {
	found, err := c.inspect(d.life)
	group := cgroup.Of("/", strconv.Itoa(found.State.Pid)).Find(found.ID)
	first, isVisible := group.Read()
	if err == nil && !isVisible {
		d.streamStats(c)
	}

	m := &c.meter
	m.mu.Lock()
	defer m.mu.Unlock()

	m.isAsking = false
	m.reset()
	if isVisible {
		m.cgroup = &group
		m.add(sample{first, time.Now()})
	}
}

// streamStats keeps a container's samples current, until it ends or the stream breaks.
func (d *Driver) streamStats(c *container) {
	ctx, cancel := context.WithCancel(d.life)
	defer cancel()
	silence := time.AfterFunc(staleAfter, cancel)
	defer silence.Stop()

	_ = d.engine.stream(ctx, func(ctx context.Context, api *client.Client) error {
		stats, err := api.ContainerStats(ctx, c.name, client.ContainerStatsOptions{Stream: true})
		if err != nil {
			return err
		}
		defer stats.Body.Close() //nolint:errcheck // only read

		for stream := json.NewDecoder(stats.Body); !c.hasEnded(); silence.Reset(staleAfter) {
			var s containertypes.StatsResponse
			if err := stream.Decode(&s); err != nil || s.Read.IsZero() {
				return err
			}

			c.meter.mu.Lock()
			c.meter.add(sampleOf(&s))
			c.meter.mu.Unlock()
		}
		return nil
	})
}
