package upgrade

import (
	"context"
	"errors"
	"net"
	"net/http"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/keyserver"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// keysRelay is the [keyservice.Relay] of a node that has yielded. It passes requests to the node that has the data
// directory, and waits while there is none.
type keysRelay struct{ p *Process }

// Serve implements [durablekeys.Server].
func (r keysRelay) Serve(ctx context.Context, request durablekeys.Request) (response durablekeys.Response) {
	if err := r.call(ctx, pathKeys, request, &response); err != nil {
		return keyserver.Failure(err)
	}
	return response
}

// GroupOf implements [durablekeys.Server].
func (r keysRelay) GroupOf(ctx context.Context, token string) (string, error) {
	var found tokenGroup
	if err := r.call(ctx, pathGroupOf, token, &found); err != nil {
		return "", err
	}
	if found.Error != nil {
		return "", found.Error
	}
	return found.Group, nil
}

// call repeats a request only if no node has begun it. A write that was repeated would conflict with itself, and be
// reported as refused.
func (r keysRelay) call(ctx context.Context, path string, request, response any) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout+keyserver.Timeout)
	defer cancel()
	return r.callOnce(ctx, path, request, response)
}

func (r keysRelay) callOnce(ctx context.Context, path string, request, response any) error {
	name := r.p.settings.Name
	for {
		err := call(ctx, r.p.settings.DataDir, path, request, response)
		switch {
		case err == nil:
			return nil
		case !isUnserved(err):
			return fsm.Errorf(fsm.UnknownOutcome, "node", name, "has not responded during its upgrade: %v", err)
		case !async.Sleep(ctx, pollEvery):
			return fsm.Errorf(fsm.Unavailable, "node", name, "is being upgraded")
		}
	}
}

// isUnserved reports whether an error of a call proves that no node has begun it.
func isUnserved(err error) bool {
	_, isDeclined := errors.AsType[statusError](err)
	failed, isOfSocket := errors.AsType[*net.OpError](err)
	return isDeclined || isAbsent(err) || (isOfSocket && failed.Op == "dial")
}

// ownKeys returns the server of this process's node. If there is none, it responds with a status that asks for another try.
func (p *Process) ownKeys(w http.ResponseWriter) durablekeys.Server {
	n := p.Node()
	keys := n.DurableKeys()
	if keys == nil || keys.Port() == nil || !n.HasStarted() || p.hasYielded.Load() {
		w.WriteHeader(http.StatusServiceUnavailable)
		return nil
	}
	return keys.Port()
}

func (p *Process) serveKeys(w http.ResponseWriter, r *http.Request) {
	var request durablekeys.Request
	if !decode(w, r, &request) {
		return
	}
	if server := p.ownKeys(w); server != nil {
		respond(w, server.Serve(r.Context(), request))
	}
}

func (p *Process) serveGroupOf(w http.ResponseWriter, r *http.Request) {
	var token string
	if !decode(w, r, &token) {
		return
	}
	server := p.ownKeys(w)
	if server == nil {
		return
	}

	group, err := server.GroupOf(r.Context(), token)
	found := tokenGroup{Group: group}
	if err != nil {
		found.Error = fsm.Errorf(fsm.KindOf(err), "", "", "%v", err)
	}
	respond(w, found)
}
