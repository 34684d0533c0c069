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

// ServeVolumes responds with the VOLUME paths of an image or an archive. A node without an engine does not call it.
func (i *Images) ServeVolumes(declared func(ctx context.Context, image, artifact string) ([]string, error)) {
	handleJSON(i.cluster, callImageVolumes, func(ctx context.Context, req imageVolumesRequest) (any, error) {
		return declared(ctx, req.Image, req.Artifact)
	})
}

// ImageVolumes implements [httpapi.ImageInspector].
func (i *Images) ImageVolumes(ctx context.Context, group string, t *fsm.Template) (paths []string, known bool) {
	request, _ := json.Marshal(imageVolumesRequest{Image: t.Image, Artifact: t.Artifact}) // strings always encode
	if t.Artifact != "" {
		return i.archiveVolumes(ctx, group, request)
	}

	ctx, cancel := context.WithTimeout(ctx, imageVolumesTimeout)
	defer cancel()

	responses := gather[[]string](ctx, i.cluster, callImageVolumes, request)
	if len(responses) == 0 {
		return nil, false
	}
	return responses[slices.Min(slices.Collect(maps.Keys(responses)))], true
}

// archiveVolumes asks one node only, because it may have to fetch the archive.
func (i *Images) archiveVolumes(ctx context.Context, group string, request []byte) (paths []string, known bool) {
	node := nodeForArchive(i.cluster.State(), group)
	if node == "" {
		return nil, false
	}

	ctx, cancel := context.WithTimeout(ctx, archiveVolumesTimeout)
	defer cancel()

	response, err := i.cluster.Call(ctx, node, callImageVolumes, request)
	if err == nil {
		err = json.Unmarshal(response, &paths)
	}
	return paths, err == nil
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
