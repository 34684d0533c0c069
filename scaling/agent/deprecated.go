package agent

import "github.com/pacelinehq/paceline/fsm"

// Cluster is what the agent needs of the cluster.
//
// Deprecated: Use [fsm.Cluster].
type Cluster = fsm.Cluster
