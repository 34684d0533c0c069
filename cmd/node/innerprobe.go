package node

import (
	"github.com/pacelinehq/paceline/scaling/agent"
	"github.com/pacelinehq/paceline/volumes"
)

// InitProbe is [agent.InitProbe], for the program, which does not know the parts of a node.
func InitProbe() { agent.InitProbe() }

// InitVolumeHelper is [volume.InitHelper], likewise.
func InitVolumeHelper() { volume.InitHelper() }
