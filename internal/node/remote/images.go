package remote

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	// resolveTimeout leaves the write of a template the time to be committed.
	resolveTimeout = 4 * time.Second
	// resolveStagger is how long one node has before the next is asked as well.
	resolveStagger = 1500 * time.Millisecond
)

// ImageResolver looks up the digest of an image in this node's Docker engine.
type ImageResolver interface {
	Resolve(ctx context.Context, image string) (string, error)
}

// Images resolves the tag of an image on a node that has a Docker engine.
type Images struct{ cluster Cluster }

// NewImages returns the client.
func NewImages(c Cluster) *Images { return &Images{cluster: c} }

// Serve resolves images for other nodes. A node without an engine does not call it.
func (i *Images) Serve(engine ImageResolver) {
	i.cluster.Handle(callImage, func(ctx context.Context, image []byte) ([]byte, error) {
		resolved, err := engine.Resolve(ctx, string(image))
		return []byte(resolved), err
	})
}

// ResolveImage implements [httpapi.Images]. It asks the nodes with an engine in the order of their names, until one knows the image.
func (i *Images) ResolveImage(ctx context.Context, image string) (string, error) {
	var nodes []string
	for name, row := range i.cluster.State().Nodes.All() {
		if row.State != fsm.NodeStateDown && slices.Contains(row.Drivers, fsm.DriverDocker) {
			nodes = append(nodes, name)
		}
	}
	if len(nodes) == 0 {
		return "", fsm.Errorf(fsm.Conflict, "image", image, "cannot be resolved: no node has the docker driver").
			WithHint("start a node with --docker and --docker-allow-image, or specify the image by digest")
	}
	type answer struct {
		image []byte
		err   error
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	answers := make(chan answer, len(nodes))
	var failure error
	for open := len(nodes); open > 0; {
		if len(nodes) > 0 {
			node := nodes[0]
			nodes = nodes[1:]
			wg.Go(func() {
				resolved, err := i.cluster.Call(ctx, node, callImage, []byte(image))
				answers <- answer{resolved, err}
			})
		}
		select {
		case <-time.After(resolveStagger):
		case a := <-answers:
			open--
			if a.err == nil {
				return string(a.image), nil
			}
			if failure == nil || fsm.KindOf(failure) == fsm.Forbidden || fsm.KindOf(a.err) == fsm.NotFound {
				failure = a.err
			}
		}
	}
	if kind := fsm.KindOf(failure); kind == fsm.NotFound || kind == fsm.Forbidden { // which clients would take to be about the template, or their token
		return "", fsm.Errorf(fsm.Invalid, "", "", "%v", failure)
	}
	return "", fsm.Errorf(fsm.Unavailable, "image", image, "cannot be resolved: %v", failure).WithHint("try again, or specify the image by digest")
}
