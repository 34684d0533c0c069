package remote

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/rpc"
)

// How long the nodes may take to inspect an image, and one node to fetch and unpack an archive.
const (
	imageVolumesTimeout   = 1500 * time.Millisecond
	archiveVolumesTimeout = 5 * time.Second
)

type inspectRequest struct {
	Image    string `json:"image,omitempty"`
	Artifact string `json:"artifact,omitempty"`
}

// Inspection finds out something about an image, or about the one in an artifact.
type Inspection[T any] func(ctx context.Context, image, artifact string) (T, error)

// ServeVolumes responds with the VOLUME paths of an image or an archive. A node without an engine does not call it.
func (i *Images) ServeVolumes(declared Inspection[[]string]) {
	i.serveInspection(callImageVolumes, declared)
}

// ServeHealthChecks responds with whether an image or an archive has a HEALTHCHECK. A node without an engine does not call it.
func (i *Images) ServeHealthChecks(has Inspection[bool]) { i.serveInspection(callImageCheck, has) }

func (i *Images) serveInspection[T any](c rpc.Call[inspectRequest, T], inspect Inspection[T]) {
	c.Serve(i.cluster, func(ctx context.Context, req inspectRequest) (T, error) {
		return inspect(ctx, req.Image, req.Artifact)
	})
}

// ImageVolumes implements [httpapi.Images].
func (i *Images) ImageVolumes(ctx context.Context, group string, t *fsm.Template) (paths []string, known bool) {
	return i.inspectImage(ctx, callImageVolumes, group, t)
}

// ImageHasHealthCheck implements [httpapi.Images].
func (i *Images) ImageHasHealthCheck(ctx context.Context, group string, t *fsm.Template) bool {
	has, _ := i.inspectImage(ctx, callImageCheck, group, t)
	return has
}

// inspectImage asks all nodes about a template's image, and returns the response of the node whose name sorts first.
func (i *Images) inspectImage[T any](ctx context.Context, c rpc.Call[inspectRequest, T], group string, t *fsm.Template) (found T, known bool) {
	request := inspectRequest{Image: t.Image, Artifact: t.Artifact}
	if t.Artifact != "" {
		return i.inspectArchive(ctx, c, group, request)
	}

	ctx, cancel := context.WithTimeout(ctx, imageVolumesTimeout)
	defer cancel()

	responses := c.Gather(ctx, i.cluster, request)
	if len(responses) == 0 {
		return found, false
	}
	return responses[slices.Min(slices.Collect(maps.Keys(responses)))], true
}

// inspectArchive asks one node only, because it may have to fetch the archive.
func (i *Images) inspectArchive[T any](ctx context.Context, c rpc.Call[inspectRequest, T], group string, request inspectRequest) (found T, known bool) {
	node := nodeForArchive(i.cluster.State(), group)
	if node == "" {
		return found, false
	}

	ctx, cancel := context.WithTimeout(ctx, archiveVolumesTimeout)
	defer cancel()

	found, err := c.Ask(ctx, i.cluster.Call, node, request)
	return found, err == nil
}

// nodeForArchive returns a node that can run archives, if possible one with an instance of a group, or "".
func nodeForArchive(s *fsm.State, group string) string {
	var candidates []string
	for _, i := range s.InstancesOf(group) {
		if !i.State.Terminal() {
			candidates = append(candidates, i.Node)
		}
	}
	for name := range s.Nodes.All() {
		candidates = append(candidates, name)
	}

	for _, name := range candidates {
		n, exists := s.Nodes.Get(name)
		if exists && n.State != fsm.NodeStateDown && n.ArtifactPlatform != "" && slices.Contains(n.Drivers, fsm.DriverDocker) {
			return name
		}
	}
	return ""
}
