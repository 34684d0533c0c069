package node

import (
	"github.com/pacelinehq/paceline/scaling/agent"
	"github.com/pacelinehq/paceline/volumes"
)

// InitProbe is [agent.InitProbe], for the program, which does not know the parts of a node.
func InitProbe() { agent.InitProbe() }

// InitVolumeHelper is [volumes.InitHelper], likewise.
func InitVolumeHelper() { volumes.InitHelper() }
