package remote

import (
	"context"
	"maps"
	"slices"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/rpc"
)

// Volumes asks all nodes for the directories of volumes on their disks.
type Volumes struct{ cluster Cluster }

// NewVolumes returns the client.
func NewVolumes(c Cluster) *Volumes { return &Volumes{cluster: c} }

// Serve responds for this node. A node that cannot list its directories fails the call, and so counts as silent.
func (v *Volumes) Serve(list func(context.Context) (client.NodeVolumes, error)) {
	callVolumes.Serve(v.cluster, func(ctx context.Context, _ rpc.None) (client.NodeVolumes, error) { return list(ctx) })
}

// Volumes implements [httpapi.VolumeSource]. Both lists are in the order of the nodes' names.
func (v *Volumes) Volumes(ctx context.Context) (found []client.NodeVolumes, silent []string) {
	responses := callVolumes.Gather(ctx, v.cluster, rpc.None{})
	for _, node := range slices.Sorted(maps.Keys(responses)) {
		found = append(found, responses[node])
	}
	return found, appendMissing(nil, v.cluster.State(), responses)
}

// syncRequest names the volumes to sync, and the process of their node that has had them since they were empty.
type syncRequest struct {
	Group       string `json:"group"`
	LoadID      string `json:"loadId"`
	Incarnation uint64 `json:"incarnation"`
}

// ServeSync syncs this node's volumes for the node that has loaded them.
func (v *Volumes) ServeSync(sync func(group, loadID string, incarnation uint64) error) {
	callSyncVolumes.Serve(v.cluster, func(_ context.Context, req syncRequest) (rpc.Done, error) {
		return rpc.Done{}, sync(req.Group, req.LoadID, req.Incarnation)
	})
}

// Sync has a node sync the volumes of a group.
func (v *Volumes) Sync(ctx context.Context, n *fsm.Node, group, loadID string) error {
	_, err := callSyncVolumes.Ask(ctx, v.cluster.Call, n.Name, syncRequest{Group: group, LoadID: loadID, Incarnation: n.Incarnation})
	return err
}
