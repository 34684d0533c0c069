package node

import (
	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cmd/node/config"
)

// Recover makes a stopped node the only voter of its cluster, after the
// quorum was lost for good. Without force it only reports.
func Recover(name, dataDir string, force bool) (cluster.RecoverReport, error) {
	return cluster.Recover(config.RaftDir(dataDir), cluster.RecoverOptions{Name: name, DryRun: !force})
}
