package node

import (
	"context"
	"path/filepath"

	"github.com/pacelinehq/paceline/scaling"
	"github.com/pacelinehq/paceline/scaling/history"
)

const callHistory = "group-history"

// newHistory sets up the history of groups, and returns the forecaster that reads it.
// A node with a Storage of its own has neither.
func (n *Node) newHistory() scaling.Forecaster {
	if n.env.Storage != nil {
		return nil
	}
	n.history = history.New(history.Config{
		Dir: filepath.Join(n.cfg.DataDir, "history"), Node: n.cfg.Name, Cluster: n.cluster, Peers: n, Free: n.freeBytes, Log: n.log, Registerer: n.reg,
	})
	n.cluster.Handle(callHistory, n.history.Serve)
	forecaster := history.NewForecaster(n.history)
	n.cluster.WhileLeader("forecaster", forecaster.Run)
	return forecaster
}

// AskHistory implements [history.Peers]. It uses the stream for files, so that no samples wait behind it.
func (n *Node) AskHistory(ctx context.Context, node string, request []byte) ([]byte, error) {
	return n.cluster.CallFiles(ctx, node, callHistory, request)
}
