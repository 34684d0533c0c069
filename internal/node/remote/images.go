package remote

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/agent"
	"github.com/pacelinehq/paceline/scaling/driver/docker"
)

const (
	// resolveTimeout leaves the write of a template the time to be committed.
	resolveTimeout = 4 * time.Second
	// resolveStagger is how long one node has before the next is asked as well.
	resolveStagger = 1500 * time.Millisecond
)

// ImageResolver is this node's Docker engine; see [docker.Driver].
type ImageResolver interface {
	Lookup(ctx context.Context, image string) (docker.Stored, error)
	Keep(ctx context.Context, local docker.Stored) error
	ResolveWithLogin(ctx context.Context, image, login string) (string, error)
}

// loginRequest carries the secret that the API has checked, still encrypted. The node that
// responds may be behind, so it does not look the secret up.
type loginRequest struct {
	Image string     `json:"image"`
	Login fsm.Secret `json:"login"`
}

// Images resolves the tag of an image on a node that has a Docker engine.
type Images struct{ cluster Cluster }

// NewImages returns the client.
func NewImages(c Cluster) *Images { return &Images{cluster: c} }

// Serve resolves images for other nodes. A node without an engine does not call it.
func (i *Images) Serve(engine ImageResolver, secrets agent.Secrets) {
	i.cluster.Handle(callImage, func(ctx context.Context, image []byte) ([]byte, error) {
		resolved, err := engine.ResolveWithLogin(ctx, string(image), "")
		return []byte(resolved), err
	})

	i.cluster.Handle(callImageLogin, func(ctx context.Context, raw []byte) ([]byte, error) {
		var req loginRequest
		if err := json.Unmarshal(raw, &req); err != nil {
			return nil, err
		}

		login, err := secrets.OpenSecret(ctx, &req.Login)
		if err != nil {
			return nil, err
		}
		resolved, err := engine.ResolveWithLogin(ctx, req.Image, string(login))
		return []byte(resolved), err
	})

	handleJSON(i.cluster, callImageLookup, func(ctx context.Context, image string) (any, error) {
		return engine.Lookup(ctx, image)
	})
	handleJSON(i.cluster, callImageKeep, func(ctx context.Context, local docker.Stored) (any, error) {
		return nil, engine.Keep(ctx, local)
	})
}

// ResolveImage implements [httpapi.Images].
func (i *Images) ResolveImage(ctx context.Context, image string) (string, error) {
	return i.ResolvePrivateImage(ctx, image, nil)
}

// ResolvePrivateImage implements [httpapi.PrivateImages]. A local image on any node comes before the registry's.
func (i *Images) ResolvePrivateImage(ctx context.Context, image string, login *fsm.Secret) (string, error) {
	var nodes, down []string
	for name, row := range i.cluster.State().Nodes.All() {
		switch {
		case !slices.Contains(row.Drivers, fsm.DriverDocker):
		case row.State == fsm.NodeStateDown:
			down = append(down, name)
		default:
			nodes = append(nodes, name)
		}
	}
	if len(nodes) == 0 {
		return "", fsm.Errorf(fsm.Conflict, "image", image, "cannot be resolved: no node has the docker driver").
			WithHint("start a node with --docker and --docker-allow-image, or specify the image by digest")
	}

	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()

	needsAll := login == nil && docker.AnyoneCanPublish(image)
	stored, silent := i.lookUp(ctx, nodes, image, needsAll)
	for _, node := range nodes {
		if stored[node].Pin != "" {
			return i.keepEverywhere(ctx, node, stored)
		}
	}

	silent = append(silent, down...)
	if needsAll && len(silent) > 0 {
		return "", errMayBeLocal(image, silent[0])
	}

	if login == nil {
		return i.askInTurn(ctx, nodes, image, callImage, []byte(image))
	}
	request, err := json.Marshal(loginRequest{Image: image, Login: *login})
	if err != nil {
		return "", err
	}
	return i.askInTurn(ctx, nodes, image, callImageLogin, request)
}

// askInTurn asks nodes in the order of their names, until one knows the image.
func (i *Images) askInTurn(ctx context.Context, nodes []string, image, method string, request []byte) (string, error) {
	type answer struct {
		image []byte
		err   error
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	answers := make(chan answer, len(nodes))
	var failure error
	for open := len(nodes); open > 0; {
		if len(nodes) > 0 {
			node := nodes[0]
			nodes = nodes[1:]
			wg.Go(func() {
				resolved, err := i.cluster.Call(ctx, node, method, request)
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
	if kind := fsm.KindOf(failure); kind == fsm.NotFound || kind == fsm.Forbidden || kind == fsm.Invalid { // which clients would take to be about the template, or their token
		invalid := fsm.Errorf(fsm.Invalid, "", "", "%v", failure)
		if cause, ok := errors.AsType[*fsm.Error](failure); ok {
			invalid.Hint = cause.Hint
		}
		return "", invalid
	}
	return "", fsm.Errorf(fsm.Unavailable, "image", image, "cannot be resolved: %v", failure).WithHint("try again, or specify the image by digest")
}
