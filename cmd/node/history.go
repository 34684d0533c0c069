package node

import (
	"path/filepath"

	"github.com/pacelinehq/paceline/cmd/node/remote"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/scaling"
	"github.com/pacelinehq/paceline/scaling/history"
)

// newHistory sets up the history of groups, and returns the forecaster that reads it.
// A node with a Storage of its own has neither.
func (n *Node) newHistory() scaling.Forecaster {
	if !n.env.isOnMachine() {
		return nil
	}
	peers := remote.NewHistory(n.cluster)
	past := history.New(history.Config{
		Dir: filepath.Join(n.cfg.DataDir, "history"), Node: n.cfg.Name, Cluster: n.cluster, Peers: peers, Free: freeBytesOf(n.cfg.DataDir), Log: n.log, Registerer: n.reg,
	})
	peers.Serve(past.Serve)
	n.components.add(component{
		name: "history", on: hooks{serve: n.loops.start(past.Run)},
		api: func(c *httpapi.Config) { c.History, c.Forecast = past, past.Forecast },
	})

	forecaster := history.NewForecaster(past)
	n.cluster.WhileLeader("forecaster", forecaster.Run)
	return forecaster
}
