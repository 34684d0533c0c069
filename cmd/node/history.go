package node

import (
	"path/filepath"

	"github.com/pacelinehq/paceline/cmd/node/remote"
	"github.com/pacelinehq/paceline/scaling"
	"github.com/pacelinehq/paceline/scaling/history"
)

// newHistory sets up the history of groups, and returns the forecaster that reads it.
// A node with a Storage of its own has neither.
func (n *Node) newHistory() scaling.Forecaster {
	if n.env.Storage != nil {
		return nil
	}
	peers := remote.NewHistory(n.cluster)
	n.history = history.New(history.Config{
		Dir: filepath.Join(n.cfg.DataDir, "history"), Node: n.cfg.Name, Cluster: n.cluster, Peers: peers, Free: n.freeBytes, Log: n.log, Registerer: n.reg,
	})
	peers.Serve(n.history.Serve)
	forecaster := history.NewForecaster(n.history)
	n.cluster.WhileLeader("forecaster", forecaster.Run)
	return forecaster
}
