package httpapi

import (
	"context"

	"github.com/pacelinehq/paceline/client"
)

// VolumeSource asks the nodes about the volumes on their disks.
type VolumeSource interface {
	// Volumes returns the reports of the nodes that responded, and the names of all other members, including those that are down.
	Volumes(ctx context.Context) (found []client.NodeVolumes, silent []string)
}
