package node

import (
	"github.com/pacelinehq/paceline/monitoring/conditions"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/process"
	"github.com/pacelinehq/paceline/volumes"
)

// The process driver has these abilities only on Linux.
var (
	_ volumes.Pauser      = (*process.Driver)(nil)
	_ volumes.Confiner    = (*process.Driver)(nil)
	_ driver.PortOwner    = (*process.Driver)(nil)
	_ conditions.Pinger   = (*process.Driver)(nil)
	_ driver.CallerFinder = (*process.Driver)(nil)
	_ exposer             = (*process.Driver)(nil)
	_ userReporter        = (*process.Driver)(nil)
)
