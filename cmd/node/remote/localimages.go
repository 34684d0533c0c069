package remote

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver/docker"
)

// lookUp asks all nodes at once which image a tag names in their engines, and lists the nodes that did not respond.
// It gives up on slow nodes after [resolveStagger], unless needsAll is set and no node has a local image.
func (i *Images) lookUp(ctx context.Context, nodes []string, image string, needsAll bool) (stored map[string]docker.Stored, silent []string) {
	type response struct {
		node   string
		stored docker.Stored
		err    error
	}

	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	responses := make(chan response, len(nodes))
	for _, node := range nodes {
		wg.Go(func() {
			found, err := i.lookUpAt(ctx, node, image)
			responses <- response{node, found, err}
		})
	}

	stored = map[string]docker.Stored{}
	patience := time.After(resolveStagger)
	late := false
	for open := len(nodes); open > 0 && (!late || needsAll); {
		select {
		case <-patience:
			late = true
		case r := <-responses:
			open--
			if r.err == nil {
				stored[r.node] = r.stored
			}
			if r.stored.Pin != "" {
				needsAll = false
			}
		}
	}

	return stored, slices.DeleteFunc(slices.Clone(nodes), func(node string) bool {
		_, responded := stored[node]
		return responded
	})
}

// lookUpAt asks one node. A node whose flags forbid the image counts as not having it.
func (i *Images) lookUpAt(ctx context.Context, node, image string) (docker.Stored, error) {
	found, err := callImageLookup.Ask(ctx, i.cluster.Call, node, image)
	if fsm.KindOf(err) == fsm.Forbidden {
		return docker.Stored{}, nil
	}
	return found, err
}

// keepEverywhere tags the source node's image with its pin, on every node that has the same content, and returns the pin.
// Only the source must succeed: another node finds its copy without the tag if it has the same kind of image store.
func (i *Images) keepEverywhere(ctx context.Context, source string, stored map[string]docker.Stored) (string, error) {
	local := stored[source]

	var wg sync.WaitGroup
	defer wg.Wait()
	for node, other := range stored {
		if node != source && other.Content == local.Content {
			wg.Go(func() { _, _ = callImageKeep.Ask(ctx, i.cluster.Call, node, local) })
		}
	}

	if _, err := callImageKeep.Ask(ctx, i.cluster.Call, source, local); err != nil {
		return "", fsm.Errorf(fsm.Unavailable, "image", local.Pin, "cannot be pinned on node %s: %v", source, err).WithHint("try again")
	}
	return local.Pin, nil
}

func errMayBeLocal(image, node string) error {
	return fsm.Errorf(fsm.Unavailable, "image", image, "cannot be resolved: node %s or its Docker engine is not responding, and may have a local image of this name", node).
		WithHint("if you mean the registry's image, write docker.io/%s or specify it by digest; otherwise restore or remove the node", image)
}
