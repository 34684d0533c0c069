package node

import (
	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cluster/wal"
	"github.com/pacelinehq/paceline/internal/node/conditions"
	"github.com/pacelinehq/paceline/internal/node/remote"
	"github.com/pacelinehq/paceline/internal/ownership/shardload"
	"github.com/pacelinehq/paceline/internal/shared/optional"
	"github.com/pacelinehq/paceline/internal/volume"
	"github.com/pacelinehq/paceline/scaling"
	"github.com/pacelinehq/paceline/scaling/driver/docker"
	"github.com/pacelinehq/paceline/scaling/driver/webhook"
	"github.com/pacelinehq/paceline/scaling/promquery"
	"github.com/pacelinehq/paceline/sharding/store"
)

// Other packages find these interfaces by type assertion in the values that a node gives them.
var (
	_ optional.StrongReader = (*cluster.Cluster)(nil)
	_ optional.FilesCaller  = storeCluster{}

	_ optional.Connections = shardsCluster{}
	_ optional.Crashes     = shardsCluster{}
	_ optional.Listener    = shardsCluster{}
	_ optional.Witness     = shardsCluster{}
	_ shardload.Source     = shardsCluster{}

	_ optional.StoreProber = (*store.Store)(nil)
	_ optional.StoreChecks = (*store.Store)(nil)
	_ optional.BoundedLog  = (*wal.Records)(nil)

	_ optional.SegmentedLog = (*wal.Records)(nil)
	_ optional.PartLog      = (*wal.Records)(nil)
	_ optional.ReplayedLog  = wal.UnreadRecords{}

	_ optional.PausingVolumes = movableVolumes{}
	_ scaling.DemandCollector = (*remote.Samples)(nil)
	_ scaling.WarningQuerier  = (*promquery.Client)(nil)

	_ optional.ExitConfirmer = (*docker.Driver)(nil)
	_ optional.PortLister    = (*docker.Driver)(nil)
	_ volume.Pauser          = (*docker.Driver)(nil)
	_ conditions.Pinger      = (*docker.Driver)(nil)
	_ bridgeFinder           = (*docker.Driver)(nil)
	_ rootDirReporter        = (*docker.Driver)(nil)

	_ conditions.Pinger = (*webhook.Driver)(nil)
)

// shardsCluster is the cluster for the coordinator of shards, with the checks of owners that hang and the proxies' counts.
type shardsCluster struct {
	*cluster.Cluster
	optional.Witness
	shardload.Source
}
