package node

import (
	"github.com/pacelinehq/paceline/cluster/wal"
	"github.com/pacelinehq/paceline/internal/node/conditions"
	"github.com/pacelinehq/paceline/internal/shared/optional"
	"github.com/pacelinehq/paceline/internal/volume"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/docker"
	"github.com/pacelinehq/paceline/scaling/driver/webhook"
)

// Other packages find these interfaces by type assertion in the values that a node gives them.
var (
	_ optional.FilesCaller = storeCluster{}

	_ optional.BoundedLog = (*wal.Records)(nil)

	_ optional.SegmentedLog = (*wal.Records)(nil)
	_ optional.PartLog      = (*wal.Records)(nil)
	_ optional.ReplayedLog  = wal.UnreadRecords{}

	_ driver.ExitConfirmer = (*docker.Driver)(nil)
	_ driver.PortLister    = (*docker.Driver)(nil)
	_ volume.Pauser        = (*docker.Driver)(nil)
	_ conditions.Pinger    = (*docker.Driver)(nil)
	_ bridgeFinder         = (*docker.Driver)(nil)
	_ rootDirReporter      = (*docker.Driver)(nil)

	_ conditions.Pinger = (*webhook.Driver)(nil)
)
