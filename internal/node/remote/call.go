package remote

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// Handler serves one call.
type Handler = func(ctx context.Context, request []byte) ([]byte, error)

// Cluster is the part of the cluster that every call needs.
type Cluster interface {
	// State returns this node's state, which may be stale.
	State() *fsm.State
	// Call sends a request to a node, which may be this one.
	Call(ctx context.Context, node, method string, request []byte) ([]byte, error)
	// Handle registers the handler of a method.
	Handle(method string, h Handler)
}

// maxPulls bounds the nodes that are asked at the same time.
const maxPulls = 16

// call declares a call between nodes, with the types of its request and its response.
// A []byte travels as it is, the three types below as their comments describe, and every other type as JSON.
type call[Request, Response any] struct {
	name string
	// timeout bounds one ask, or one whole round of askAll. If it is 0, only the caller's context does.
	timeout time.Duration
}

type (
	// text is a string that travels without JSON's quotes.
	text string
	// none travels as an empty body.
	none struct{}
	// done is a response without content that travels as JSON's null.
	done struct{}
)

// serve registers this node's handler of the call.
func (c call[Request, Response]) serve(cluster Cluster, handle func(context.Context, Request) (Response, error)) {
	cluster.Handle(c.name, func(ctx context.Context, body []byte) ([]byte, error) {
		request, err := decode[Request](body)
		if err != nil {
			return nil, err
		}

		response, err := handle(ctx, request)
		if err != nil {
			return nil, err
		}
		return encode(response)
	})
}

// ask calls one node, which may be this one.
func (c call[Request, Response]) ask(ctx context.Context, cluster Cluster, node string, request Request) (response Response, err error) {
	body, err := encode(request)
	if err != nil {
		return response, err
	}

	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	body, err = cluster.Call(ctx, node, c.name, body)
	if err != nil {
		return response, err
	}
	return decode[Response](body)
}

// askAll calls every node that is not down, this one included. The calls run concurrently, so that a slow node does
// not delay the others, but take gets one response at a time. The result joins the errors of the calls and of take.
func (c call[Request, Response]) askAll(ctx context.Context, cluster Cluster, request Request, take func(node string, r Response) error) error {
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()

	var (
		mu       sync.Mutex
		problems []error
		wg       sync.WaitGroup
		slots    = make(chan struct{}, maxPulls)
	)
	for name, row := range cluster.State().Nodes.All() {
		if row.State == fsm.NodeStateDown {
			continue
		}

		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			response, err := c.ask(ctx, cluster, name, request)

			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				err = take(name, response)
			}
			problems = append(problems, err)
		})
	}
	wg.Wait()
	return errors.Join(problems...)
}

// gather calls every node that is not down, and returns the responses by node. A node whose call fails is left out.
func (c call[Request, Response]) gather(ctx context.Context, cluster Cluster, request Request) map[string]Response {
	responses := map[string]Response{}
	_ = c.askAll(ctx, cluster, request, func(node string, response Response) error {
		responses[node] = response
		return nil
	})
	return responses
}

func (c call[Request, Response]) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if c.timeout == 0 {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, c.timeout)
}

func encode(value any) ([]byte, error) {
	switch value := value.(type) {
	case []byte:
		return value, nil
	case text:
		return []byte(value), nil
	case none:
		return nil, nil
	case done:
		return []byte("null"), nil
	}
	return json.Marshal(value)
}

func decode[T any](body []byte) (value T, err error) {
	switch target := any(&value).(type) {
	case *[]byte:
		*target = body
	case *text:
		*target = text(body)
	case *none, *done:
	default:
		err = json.Unmarshal(body, target)
	}
	return value, err
}

// isUnknownCall reports whether a node has refused a call that it does not serve. The wording differs between releases.
func isUnknownCall(err error) bool {
	refusal, ok := errors.AsType[*fsm.Error](err)
	return ok && refusal.Noun == "method" && refusal.Kind == fsm.Unavailable
}

// appendMissing appends the names of the nodes that have no entry in responses.
func appendMissing[Response any](missing []string, s *fsm.State, responses map[string]Response) []string {
	for name := range s.Nodes.All() {
		if _, has := responses[name]; !has {
			missing = append(missing, name)
		}
	}
	return missing
}
