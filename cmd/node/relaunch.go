package node

import (
	"context"
	"slices"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/monitoring/conditions"
	"github.com/pacelinehq/paceline/scaling/deploy/permit"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/process"
)

// relaunchGuard keeps an upgrade from stranding the node's instances.
type relaunchGuard struct {
	cfg *config.Config
	env *Environment
}

// check refuses an upgrade of a node with active instances that it could not launch again. It must precede
// the registration, with which a restarted node gives up its instances with durable keys. The upgrade then stops
// at the first node, which can still return to its previous version.
func (g relaunchGuard) check(all drivers) error {
	if !g.isBeingUpgraded() {
		return nil
	}

	for _, d := range all {
		obstacle := g.launchObstacle(d)
		if obstacle == "" {
			continue
		}

		instances, err := d.List(context.Background())
		if err != nil {
			return err
		}
		if slices.ContainsFunc(instances, mayBeActive) {
			// The remedy is no hint, because the predecessor of an upgrade in place adds its own.
			return fsm.Errorf(fsm.Conflict, "node", g.cfg.Name, "has instances that this version could not launch again: %s", obstacle)
		}
	}
	return nil
}

// isBeingUpgraded reports whether the node succeeds another process, or has the data directory of a release that
// launched instances despite these obstacles.
func (g relaunchGuard) isBeingUpgraded() bool {
	if g.env.isReturning || !g.env.isOnMachine() {
		return false
	}

	level := cluster.LevelOf(config.RaftDir(g.cfg.DataDir))
	return g.env.Takeover != nil || (level != 0 && level < fsm.LevelDefaults)
}

// launchObstacle returns why a driver launches no instances, with the flag that allows them, or "". Each reason is one case.
func (g relaunchGuard) launchObstacle(d driver.Driver) string {
	isProcess, refusal := d.Name() == process.Name, refusalOf(d)

	switch {
	case isProcess && g.cfg.ExposesDockerSocket(): // earlier releases launch none either
		return ""
	case d.Name() != fsm.DriverWebhook && !g.cfg.PrivateInstances():
		return "they would listen on a public address; restart the node with " + permit.PrivateFlags
	case refusal != nil:
		return refusal.Error() + "; fix that, or set PACELINE_ALLOW_UNCONFINED=true and restart the node"
	}
	return ""
}

// refusalOf returns the error with which the process driver refuses all new instances. It is nil for other drivers.
func refusalOf(d driver.Driver) error {
	pinger, canRefuse := d.(conditions.Pinger)
	if !canRefuse || d.Name() != process.Name {
		return nil
	}
	return pinger.Ping(context.Background()) // it does not wait
}

// mayBeActive reports whether the cluster may count an instance as running: it runs, or no node has
// seen it end, as after a reboot. The state cannot tell yet, because the log is applied later.
func mayBeActive(st driver.Status) bool {
	return st.Phase == driver.Running || (st.Exit != nil && st.Exit.Unobserved)
}
