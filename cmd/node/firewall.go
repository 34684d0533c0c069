package node

import (
	"context"
	"fmt"
	"os"
	"strconv"

	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/cmd/node/privatenet"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/monitoring/conditions"
)

// firewallCheck returns a check for the public ports of services that the machine's private network closes. It reads
// the network's settings each time, because opening a port needs no restart.
func firewallCheck(cfg *config.Config, state func() *fsm.State) conditions.Check {
	return func(context.Context) []fsm.NodeCondition {
		if cfg.Network == nil || cfg.TrafficAddr == config.Off || config.IsLoopback(cfg.TrafficAddr) {
			return nil
		}

		network, _ := privatenet.Load("/") // what cannot be read is not known to be closed
		if network == nil {
			return nil
		}
		return closedPorts(state(), network, os.Geteuid())
	}
}

// closedPorts returns a condition for each port of a service that outsiders cannot reach at a node with a uid.
func closedPorts(s *fsm.State, network *privatenet.Network, uid int) (faults []fsm.NodeCondition) {
	isReported := map[int]bool{0: true} // the shared listener
	for _, g := range s.Groups.All() {
		if g.Service == nil {
			continue
		}

		for _, l := range g.Service.Listeners {
			if isReported[l.Port] || !network.Closes(l.Port, uid) {
				continue
			}

			isReported[l.Port] = true
			message := fmt.Sprintf("the firewall closes port %d; run: sudo paceline network setup --open %d", l.Port, l.Port)
			faults = append(faults, fsm.NodeCondition{Type: fsm.ConditionPortNotOpen, Subject: strconv.Itoa(l.Port), Message: message})
		}
	}
	return faults
}
