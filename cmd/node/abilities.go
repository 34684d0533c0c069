package node

import (
	"github.com/pacelinehq/paceline/monitoring/conditions"
	"github.com/pacelinehq/paceline/routing/internalport"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/docker"
	"github.com/pacelinehq/paceline/scaling/driver/webhook"
	"github.com/pacelinehq/paceline/volumes"
)

// Only some drivers have these abilities, and their users find them by type assertion.
var (
	_ driver.CallerFinder  = (*docker.Driver)(nil)
	_ driver.ExitConfirmer = (*docker.Driver)(nil)
	_ driver.PortLister    = (*docker.Driver)(nil)
	_ volumes.Pauser       = (*docker.Driver)(nil)
	_ conditions.Pinger    = (*docker.Driver)(nil)
	_ internalport.Engine  = (*docker.Driver)(nil)
	_ rootDirReporter      = (*docker.Driver)(nil)

	_ conditions.Pinger = (*webhook.Driver)(nil)
)
