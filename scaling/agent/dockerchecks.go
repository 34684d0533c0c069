package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// This file has the checks of groups with dockerChecks: their timing, the check of any published port, and the waiver (ADR 113).

const (
	// maxStartingInterval bounds the wait between the checks of a container that has never passed. Docker has no such
	// bound, but here the container gets no requests until it passes.
	maxStartingInterval = time.Minute
	// maxDockerGrace bounds the grace that follows from a check's times.
	maxDockerGrace = time.Hour
)

// dockerTiming is when Docker checks a container that has not passed yet.
type dockerTiming struct {
	startedAt                  time.Time
	startPeriod, startInterval time.Duration
}

// timingOf returns the timing of an instance, or nil if its group has no dockerChecks. Like Docker, it takes each field
// from the group if that has it, and otherwise from the image.
func (w *worker) timingOf(st driver.Status) *dockerTiming {
	g := w.group()
	if g == nil || g.DockerChecks == nil {
		return nil
	}

	return &dockerTiming{
		startedAt:     st.StartedAt,
		startPeriod:   cmp.Or(g.DockerChecks.StartPeriod, st.CheckStart.StartPeriod).Std(),
		startInterval: cmp.Or(g.DockerChecks.StartInterval.Std(), st.CheckStart.StartInterval.Std(), imageStartInterval),
	}
}

// wait returns the time until the next check. The first wait counts from the container's start, so that an old
// container is checked at once when its node restarts.
func (t *dockerTiming) wait(now time.Time, interval time.Duration, isFirst bool) time.Duration {
	age := now.Sub(t.startedAt)
	if isFirst {
		return max(0, t.waitAt(0, interval)-max(age, 0))
	}
	return t.waitAt(age, interval)
}

// waitAt returns the wait that begins when the container has an age.
func (t *dockerTiming) waitAt(age, interval time.Duration) time.Duration {
	if age < t.startPeriod {
		interval = t.startInterval
	}
	return min(interval, maxStartingInterval)
}

// withGrace returns a check that gives a new container at least as long as Docker does before it calls it unhealthy.
// A check of the template keeps its own grace, unless there is a start period.
func (t *dockerTiming) withGrace(c fsm.HealthCheck, isOfTemplate bool) fsm.HealthCheck {
	if t == nil || (isOfTemplate && t.startPeriod == 0) {
		return c
	}

	untilUnhealthy := min(t.startPeriod+time.Duration(c.Fall)*c.Interval.Std(), maxDockerGrace)
	c.Grace = fsm.Duration(max(c.Grace.Std(), untilUnhealthy, fsm.ImageGrace))
	return c
}

// probeOf returns the health check of an instance as a function. The default check of a group with dockerChecks passes
// if any published port accepts: Docker publishes a port whether or not the program listens there.
func (w *worker) probeOf(st driver.Status, check fsm.HealthCheck) probeFunc {
	g := w.group()
	isDefault := check.Type == fsm.CheckTCP && w.template().HealthCheck == nil
	if g == nil || g.DockerChecks == nil || !isDefault || st.Ports == nil {
		return w.agent.prober.probe(w.driver, st, check)
	}

	published := fsm.Instance{Address: st.Address, Ports: st.Ports}
	main := listeningPort(st, st.Address, true)

	var probes []probeFunc
	for _, port := range checkedPorts(g.Service, main) {
		atPort := st
		atPort.PortName = fmt.Sprintf("container port %d", port)
		if port != main {
			atPort.Address = published.AddressOf(port)
		}
		if atPort.Address != "" {
			probes = append(probes, w.agent.prober.probe(w.driver, atPort, check))
		}
	}
	return anyOf(probes)
}

// checkedPorts returns the container's ports of which one must accept, the main one first. A site has only the main
// one: a version whose HTTP port is dead must not pass by another port.
func checkedPorts(s *fsm.Service, main int) []int {
	ports := []int{main}
	isHTTP := func(l fsm.Listener) bool { return l.Protocol != fsm.ProtocolTCP }
	if s == nil || len(s.Hosts) > 0 || slices.ContainsFunc(s.Listeners, isHTTP) {
		return ports
	}

	for _, l := range s.Listeners {
		if l.TargetPort != 0 && !slices.Contains(ports, l.TargetPort) {
			ports = append(ports, l.TargetPort)
		}
	}
	return ports
}

// anyOf returns a check that passes if one of several does. It begins with the one that passed last, so that the other
// ports see no connections. Only one goroutine may call it.
func anyOf(probes []probeFunc) probeFunc {
	if len(probes) == 1 {
		return probes[0]
	}

	next := 0
	return func(ctx context.Context) (_ int, err error) {
		for range probes {
			_, err = probes[next](ctx)
			if err == nil || errors.Is(err, driver.ErrNotChecked) {
				return 0, err
			}

			next = (next + 1) % len(probes)
			if ctx.Err() != nil {
				break
			}
		}

		_, cause := splitOutput(err)
		return 0, fmt.Errorf("none of its published ports accepts connections: %w", cause)
	}
}

// mayWaive reports whether the instance may count as healthy although it fails its check. Any goroutine may call it.
func (w *worker) mayWaive() bool { return w.agent.cfg.Cluster.State().MayWaiveCheck(w.rowOrEmpty()) }

// waiveGrace takes the place of the grace's expiry: the instance keeps running, and is checked like an unhealthy one.
func (c *checker) waiveGrace(ctx context.Context) {
	c.track.health = fsm.Unhealthy
	c.damp = newDamper(fsm.Unhealthy, false, c.spec.Interval.Std())

	select {
	case c.edges <- edge{health: fsm.Healthy, err: *c.lastError.Load(), isWaived: true}:
	case <-ctx.Done():
	}
}

// withWaiver returns an edge as it is reported. An instance that becomes unhealthy is waived if its release has had a
// replacement for that already.
func (w *worker) withWaiver(e edge) edge {
	if e.health == fsm.Unhealthy && w.hasReplacedUnhealthy() && w.mayWaive() {
		return edge{health: fsm.Healthy, err: e.err, isWaived: true}
	}
	return e
}

// hasReplacedUnhealthy reports whether another instance of the same release was stopped because it was unhealthy.
func (w *worker) hasReplacedUnhealthy() bool {
	own := w.rowOrEmpty()
	for _, i := range w.agent.cfg.Cluster.State().InstancesOf(own.Group) {
		if i.UnhealthyReason != "" && i.Release() == own.Release() {
			return true
		}
	}
	return false
}
