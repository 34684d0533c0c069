package remote

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/client"
)

// volumesTimeout is how long a node may take to list its directories.
const volumesTimeout = 2 * time.Second

// Volumes asks all nodes for the directories of volumes on their disks.
type Volumes struct{ cluster Cluster }

// NewVolumes returns the client.
func NewVolumes(c Cluster) *Volumes { return &Volumes{cluster: c} }

// Serve responds for this node. A node that cannot list its directories fails the call, and so counts as silent.
func (v *Volumes) Serve(list func(context.Context) (client.NodeVolumes, error)) {
	v.cluster.Handle(callVolumes, func(ctx context.Context, _ []byte) ([]byte, error) {
		found, err := list(ctx)
		if err != nil {
			return nil, err
		}
		return json.Marshal(found)
	})
}

// Volumes implements [httpapi.VolumeSource]. Both lists are in the order of the nodes' names.
func (v *Volumes) Volumes(ctx context.Context) (found []client.NodeVolumes, silent []string) {
	ctx, cancel := context.WithTimeout(ctx, volumesTimeout)
	defer cancel()

	responses := gather[client.NodeVolumes](ctx, v.cluster, callVolumes, nil)
	for _, node := range slices.Sorted(maps.Keys(responses)) {
		found = append(found, responses[node])
	}
	return found, appendMissing(nil, v.cluster.State(), responses)
}
