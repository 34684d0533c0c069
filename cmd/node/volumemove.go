package node

import (
	"github.com/pacelinehq/paceline/scaling/agent"
	"github.com/pacelinehq/paceline/volumes"
	"github.com/pacelinehq/paceline/volumes/volumemove"
)

// newMover makes this node's part in the moves of volumes.
func (n *Node) newMover() error {
	n.mover = volumemove.New(volumemove.Config{Node: n.cfg.Name, Cluster: n.cluster, Volumes: n.volumes, Logger: n.log})
	return nil
}

func (n *Node) agentVolumes() agent.Volumes { return movableVolumes{n.volumes, n.mover} }

// movableVolumes has the agent's loop drive the mover as well, so that it needs none of its own.
type movableVolumes struct {
	*volumes.Manager
	mover *volumemove.Mover
}

// Reconcile implements [agent.Volumes].
func (v movableVolumes) Reconcile() {
	v.Manager.Reconcile()
	v.mover.Reconcile()
}
