package loss

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/internal/sys/mysqlprobe"
	"github.com/pacelinehq/paceline/routing/nodeaddr"
)

const (
	// Pause is the time between two checks of an instance that is still suspect.
	Pause = time.Second
	// defaultPatience makes the probes of a node and an instance last 2.4 s together.
	defaultPatience = 1200 * time.Millisecond
)

// Cause is why connections are reset.
type Cause int

// The causes of resets.
const (
	InstanceLost Cause = iota
	NodeUnreachable
	NumCauses
)

// String returns the cause's name in logs and metrics.
func (c Cause) String() string { return [...]string{"instance_lost", "node_unreachable"}[c] }

// Checker confirms suspicions, and records the resets that follow.
type Checker struct {
	Logger *slog.Logger
	// Patience is how long a probe waits for each address; 0 for the default.
	Patience time.Duration

	mysql  mysqlprobe.Prober
	resets [NumCauses]atomic.Uint64
}

// Confirm reports whether the connections to an instance at an address must be reset. It blocks while it probes.
// The node is probed first, because some servers count an empty connection as an attack.
func (c *Checker) Confirm(ctx context.Context, s Suspicion, address string) (_ Cause, mustReset bool) {
	if s.IsLost {
		return InstanceLost, true
	}

	wouldProbeItself := nodeaddr.IsLoopback(s.NodeAddress) && !nodeaddr.IsLoopback(address)
	if s.NodeAddress != "" && !wouldProbeItself && !c.isSilent(ctx, s.NodeAddress) {
		return 0, false
	}
	return NodeUnreachable, c.isSilent(ctx, address)
}

// isSilent reports whether an address neither accepts nor refuses a connection. It is false if that could not be checked.
func (c *Checker) isSilent(ctx context.Context, address string) bool {
	conn, err := Probe(ctx, address, cmp.Or(c.Patience, defaultPatience))
	if err == nil {
		c.mysql.Leave(conn, address)
	}
	return errors.Is(err, errSilent)
}

// Record logs and counts the connections to an instance that were reset.
func (c *Checker) Record(group, instance string, cause Cause, connections int) {
	if connections <= 0 {
		return
	}

	c.resets[cause].Add(uint64(connections))
	c.Logger.Warn("reset the connections to an instance that is lost or unreachable",
		"group", group, "instance", instance, "cause", cause.String(), "connections", connections)
}

// Resets returns how many connections were recorded with a cause.
func (c *Checker) Resets(cause Cause) uint64 { return c.resets[cause].Load() }

// Close ends the connections of past probes.
func (c *Checker) Close() { c.mysql.Close() }
