package remote

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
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

// syncRequest names the volumes to sync, and the process of their node that has had them since they were empty.
type syncRequest struct {
	Group       string `json:"group"`
	LoadID      string `json:"loadId"`
	Incarnation uint64 `json:"incarnation"`
}

// ServeSync syncs this node's volumes for the node that has loaded them.
func (v *Volumes) ServeSync(sync func(group, loadID string, incarnation uint64) error) {
	handleJSON(v.cluster, callSyncVolumes, func(_ context.Context, req syncRequest) (any, error) {
		return nil, sync(req.Group, req.LoadID, req.Incarnation)
	})
}

// Sync has a node sync the volumes of a group. The error is [errors.ErrUnsupported] if its release cannot.
func (v *Volumes) Sync(ctx context.Context, n *fsm.Node, group, loadID string) error {
	raw, _ := json.Marshal(syncRequest{Group: group, LoadID: loadID, Incarnation: n.Incarnation}) // texts and numbers always encode
	_, err := v.cluster.Call(ctx, n.Name, callSyncVolumes, raw)
	if isUnknownCall(err) {
		return errors.ErrUnsupported
	}
	return err
}
