package remote

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/rpc"
	"github.com/pacelinehq/paceline/scaling/agent"
	"github.com/pacelinehq/paceline/scaling/deploy/permit"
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
	callImage.Serve(i.cluster, func(ctx context.Context, image rpc.Text) (rpc.Text, error) {
		resolved, err := engine.ResolveWithLogin(ctx, string(image), "")
		return rpc.Text(resolved), err
	})

	callImageLogin.Serve(i.cluster, func(ctx context.Context, req loginRequest) (rpc.Text, error) {
		login, err := secrets.OpenSecret(ctx, &req.Login)
		if err != nil {
			return "", err
		}
		resolved, err := engine.ResolveWithLogin(ctx, req.Image, string(login))
		return rpc.Text(resolved), err
	})

	callImageLookup.Serve(i.cluster, func(ctx context.Context, image string) (docker.Stored, error) {
		return engine.Lookup(ctx, image)
	})
	callImageKeep.Serve(i.cluster, func(ctx context.Context, local docker.Stored) (rpc.Done, error) {
		return rpc.Done{}, engine.Keep(ctx, local)
	})
}

// ResolveImage implements [httpapi.Images].
func (i *Images) ResolveImage(ctx context.Context, image string) (string, error) {
	return i.ResolvePrivateImage(ctx, image, nil)
}

// ResolvePrivateImage implements [httpapi.Images]. A local image on any node comes before the registry's.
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
			WithHint("specify the image by digest, or start a node with --docker and --docker-allow-image, and as root to keep running processes (%s)", permit.RootDropIn)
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

	resolved, err := askInTurn(ctx, nodes, func(ctx context.Context, node string) (rpc.Text, error) {
		if login == nil {
			return callImage.Ask(ctx, i.cluster.Call, node, rpc.Text(image))
		}
		return callImageLogin.Ask(ctx, i.cluster.Call, node, loginRequest{Image: image, Login: *login})
	})
	if err != nil {
		return "", errUnresolved(image, err)
	}
	return string(resolved), nil
}

// askInTurn asks nodes in order until one resolves the image. It asks the next node when a call has failed, or has
// taken [resolveStagger]. If all fail, it returns the most informative error: a registry's "not found" is preferred,
// and "forbidden", which concerns only one node's flags, is the last choice.
func askInTurn(ctx context.Context, nodes []string, ask func(ctx context.Context, node string) (rpc.Text, error)) (rpc.Text, error) {
	type response struct {
		image rpc.Text
		err   error
	}

	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	responses := make(chan response, len(nodes))
	var failure error
	for open := len(nodes); open > 0; {
		if len(nodes) > 0 {
			node := nodes[0]
			nodes = nodes[1:]
			wg.Go(func() {
				resolved, err := ask(ctx, node)
				responses <- response{resolved, err}
			})
		}

		select {
		case <-time.After(resolveStagger):
		case r := <-responses:
			open--
			if r.err == nil {
				return r.image, nil
			}
			if failure == nil || fsm.KindOf(failure) == fsm.Forbidden || fsm.KindOf(r.err) == fsm.NotFound {
				failure = r.err
			}
		}
	}
	return "", failure
}

// errUnresolved turns a node's failure into the API's error. "Not found" and "forbidden" become "invalid", because
// a client would read them as a missing template or a refused token.
func errUnresolved(image string, failure error) error {
	switch fsm.KindOf(failure) {
	case fsm.NotFound, fsm.Forbidden, fsm.Invalid:
		invalid := fsm.Errorf(fsm.Invalid, "", "", "%v", failure)
		if cause, ok := errors.AsType[*fsm.Error](failure); ok {
			invalid.Hint = cause.Hint
		}
		return invalid
	}
	return fsm.Errorf(fsm.Unavailable, "image", image, "cannot be resolved: %v", failure).WithHint("try again, or specify the image by digest")
}
