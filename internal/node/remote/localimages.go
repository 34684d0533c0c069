package remote

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver/docker"
)

// lookUp asks all nodes at once what a tag stands for in their engines, and lists those that did not say.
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

// lookUpAt asks one node. It counts as having no such image if it could not run it, or is of a release without this call.
func (i *Images) lookUpAt(ctx context.Context, node, image string) (found docker.Stored, err error) {
	request, _ := json.Marshal(image) // a string always encodes
	raw, err := i.cluster.Call(ctx, node, callImageLookup, request)
	switch {
	case err == nil:
		err = json.Unmarshal(raw, &found)
		return found, err
	case fsm.KindOf(err) == fsm.Forbidden, isUnknownCall(err):
		return found, nil
	}
	return found, err
}

// keepEverywhere returns the pin of a node's local image, after each node with a copy has tagged that
// with the pin. A copy that misses the tag is still found if it is in the same kind of image store.
func (i *Images) keepEverywhere(ctx context.Context, source string, stored map[string]docker.Stored) (string, error) {
	local := stored[source]
	request, err := json.Marshal(local)
	if err != nil {
		return "", err
	}

	var wg sync.WaitGroup
	defer wg.Wait()
	for node, other := range stored {
		if node != source && other.Content == local.Content {
			wg.Go(func() { _, _ = i.cluster.Call(ctx, node, callImageKeep, request) })
		}
	}

	if _, err := i.cluster.Call(ctx, source, callImageKeep, request); err != nil {
		return "", fsm.Errorf(fsm.Unavailable, "image", local.Pin, "cannot be pinned on node %s: %v", source, err).WithHint("try again")
	}
	return local.Pin, nil
}

func errMayBeLocal(image, node string) error {
	return fsm.Errorf(fsm.Unavailable, "image", image, "cannot be resolved: node %s or its Docker engine is not responding, and may have a local image of this name", node).
		WithHint("if you mean the registry's image, write docker.io/%s or specify it by digest; otherwise restore or remove the node", image)
}
