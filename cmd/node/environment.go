package node

import (
	"cmp"
	"context"
	"path/filepath"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cluster/safeguard"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/internal/sys/socket"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/monitoring/conditions"
	"github.com/pacelinehq/paceline/routing/oldproxy"
	"github.com/pacelinehq/paceline/scaling"
	"github.com/pacelinehq/paceline/scaling/agent"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// Environment replaces what a node has from its machine. The simulation sets
// all of it; the zero value is the real machine.
type Environment struct {
	Network cluster.Network
	Storage cluster.Storage
	// OpenStore opens the log with this node's part of the keyspaces' data. With a Storage of its own
	// a node has none unless this is set.
	OpenStore func() (store.Log, error)
	// StoreDirectory holds that log. Without it, a damaged one is not replaced.
	StoreDirectory store.Directory
	// SetAsideDir is where replicas are saved before they are replaced, instead of in the data directory. With OpenStore
	// they are not saved unless this is set.
	SetAsideDir string
	// ProbeDisk measures the disk of a Storage of its own, which is not probed unless this is set.
	ProbeDisk func(dir string) (conditions.Space, error)
	// Drivers run instances beside the built-in driver of processes. One that has
	// its name takes its place.
	Drivers []driver.Driver
	// Witness asks instances of other nodes before they are replaced, instead
	// of this node.
	Witness scaling.Witness
	// Activity takes the place of the proxies, which a node without the API lacks.
	Activity func(ctx context.Context, node string) map[string]agent.Activity
	// AlarmSender takes their place for the alarms of durable keys.
	AlarmSender durablekeys.AlarmSender
	// TurnSender takes it for their turns, and WrapTurnStore lets a test change what those see of the store.
	TurnSender    durablekeys.TurnSender
	WrapTurnStore func(turns.Store) turns.Store
	// WrapTurnCluster does the same for what they see of the cluster.
	WrapTurnCluster func(turns.Cluster) turns.Cluster
	// WrapTurnSender lets dev change the outcomes of the turns that the proxy sends.
	WrapTurnSender func(durablekeys.TurnSender) durablekeys.TurnSender
	// ObserveTurn is [turns.Config].Observe.
	ObserveTurn func(turns.Outcome)
	// InternalPorts takes their place for the agent, which launches an owner of durable keys only once its port is open.
	InternalPorts agent.InternalPorts
	// NoAPI leaves the HTTP API out.
	NoAPI bool
	// Clock is the machine's clock.
	Clock func() time.Time
	// AuditDir is where the audit trail is kept; with a Storage of its own a node has none
	// unless this is set.
	AuditDir string
	// LostLogDir is where entries that the leader lacks are saved, instead of in the data directory. With a Storage of its
	// own a node saves and reports none unless this is set.
	LostLogDir string
	// VolumeDir is where volumes are kept instead of in the data directory.
	VolumeDir string
	// Keys take the place of those in the data directory.
	Keys *cluster.Keys
	// Timing changes the timers of the profile; nil leaves them.
	Timing func(*cluster.Timing)
	// Wrap changes what the loops and the agent see of the cluster; the
	// simulation plants its bugs there.
	Wrap func(Cluster) Cluster
	// WrapStore does the same for the store.
	WrapStore func(store.Cluster) store.Cluster
	// Omit plants the bug that some checks are missing.
	Omit safeguard.Set

	// Sockets gives the node its listeners, and Takeover says that another node still serves on them.
	Sockets  *socket.Set
	Takeover *Takeover
	// Predecessors returns what the nodes that this one has replaced still have open.
	Predecessors func() oldproxy.Usage
	// IsStarting keeps the node from being ready while it returns true.
	IsStarting func() bool
	// Collectors add to the node's metrics.
	Collectors []prometheus.Collector

	// diskRestartDelay is what the earlier nodes of this process have learnt about its disk.
	diskRestartDelay time.Duration
	// isReturning is set if the node replaces an earlier one of this process, after a failed upgrade in place.
	isReturning bool
}

// Cluster is what the loops and the agent need of the cluster.
type Cluster interface {
	scaling.Cluster
	// Alive and Answers are those of [scaling.Liveness].
	Alive(node string) (alive, known bool)
	Answers(node string) bool
}

// isOnMachine reports whether the node has this machine's disk and memory.
func (e *Environment) isOnMachine() bool { return e.Storage == nil }

// wallClock returns the time of the machine's clock, which may be wrong.
func (e *Environment) wallClock() time.Time {
	if e.Clock != nil {
		return e.Clock()
	}
	return time.Now()
}

// keepsLosses reports whether the node has a directory for entries that the leader lacks.
func (e *Environment) keepsLosses() bool { return e.isOnMachine() || e.LostLogDir != "" }

func (e *Environment) volumesDir(dataDir string) string {
	return cmp.Or(e.VolumeDir, filepath.Join(dataDir, "volumes"))
}
