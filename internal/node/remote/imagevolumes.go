package remote

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// How long the nodes may take to inspect an image, and one node to fetch and unpack an archive.
const (
	imageVolumesTimeout   = 1500 * time.Millisecond
	archiveVolumesTimeout = 5 * time.Second
)

type imageVolumesRequest struct {
	Image    string `json:"image,omitempty"`
	Artifact string `json:"artifact,omitempty"`
}

// Inspection finds out something about an image, or about the one in an artifact.
type Inspection[T any] func(ctx context.Context, image, artifact string) (T, error)

// ServeVolumes responds with the VOLUME paths of an image or an archive. A node without an engine does not call it.
func (i *Images) ServeVolumes(declared Inspection[[]string]) {
	serveInspection(i, callImageVolumes, declared)
}

// ServeHealthChecks responds with whether an image or an archive has a HEALTHCHECK, likewise.
func (i *Images) ServeHealthChecks(has Inspection[bool]) { serveInspection(i, callImageCheck, has) }

func serveInspection[T any](i *Images, call string, inspect Inspection[T]) {
	handleJSON(i.cluster, call, func(ctx context.Context, req imageVolumesRequest) (any, error) {
		return inspect(ctx, req.Image, req.Artifact)
	})
}

// ImageVolumes implements [httpapi.ImageInspector].
func (i *Images) ImageVolumes(ctx context.Context, group string, t *fsm.Template) (paths []string, known bool) {
	return inspectImage[[]string](ctx, i, callImageVolumes, group, t)
}

// ImageHasHealthCheck implements [httpapi.HealthCheckInspector].
func (i *Images) ImageHasHealthCheck(ctx context.Context, group string, t *fsm.Template) bool {
	has, _ := inspectImage[bool](ctx, i, callImageCheck, group, t)
	return has
}

func inspectImage[T any](ctx context.Context, i *Images, call, group string, t *fsm.Template) (found T, known bool) {
	request, _ := json.Marshal(imageVolumesRequest{Image: t.Image, Artifact: t.Artifact}) // strings always encode
	if t.Artifact != "" {
		return inspectArchive[T](ctx, i, call, group, request)
	}

	ctx, cancel := context.WithTimeout(ctx, imageVolumesTimeout)
	defer cancel()

	responses := gather[T](ctx, i.cluster, call, request)
	if len(responses) == 0 {
		return found, false
	}
	return responses[slices.Min(slices.Collect(maps.Keys(responses)))], true
}

// inspectArchive asks one node only, because it may have to fetch the archive.
func inspectArchive[T any](ctx context.Context, i *Images, call, group string, request []byte) (found T, known bool) {
	node := nodeForArchive(i.cluster.State(), group)
	if node == "" {
		return found, false
	}

	ctx, cancel := context.WithTimeout(ctx, archiveVolumesTimeout)
	defer cancel()

	response, err := i.cluster.Call(ctx, node, call, request)
	if err == nil {
		err = json.Unmarshal(response, &found)
	}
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
