// Package rpc declares a call between nodes once, with its name and the types of its request and response. Both sides
// use that declaration, so the compiler checks that they agree.
//
// Nodes of different releases call each other, so a call's name and the encoding of its types never change.
// Calls with a binary format of their own, such as replication, use the cluster directly.
package rpc

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// Handler serves one call.
type Handler = func(ctx context.Context, request []byte) ([]byte, error)

// Sender sends a request to a node, which may be this one. A cluster has one for each of its streams.
type Sender = func(ctx context.Context, node, method string, request []byte) ([]byte, error)

// Server registers the handlers of calls.
type Server interface {
	Handle(method string, h Handler)
}

// Cluster is what a call to all nodes needs.
type Cluster interface {
	// State returns this node's state, which may be stale.
	State() *fsm.State
	// Call is a [Sender].
	Call(ctx context.Context, node, method string, request []byte) ([]byte, error)
}

// QueuedPrefix begins the name of a call whose handler may wait for long, and bounds its own queue. Such calls take none
// of their stream's places, so they cannot hold up the others.
const QueuedPrefix = "queued-"

// MaxPulls bounds the nodes that are asked at the same time.
const MaxPulls = 16

// Call declares a call between nodes, with the types of its request and its response.
// A []byte travels as it is, [Text], [None] and [Done] as their comments describe, and every other type as JSON.
type Call[Request, Response any] struct {
	Name string
	// Timeout bounds one Ask, or one whole round of AskAll. If it is 0, only the caller's context does.
	Timeout time.Duration
	// Malformed, if set, returns the error for a request that cannot be decoded, in place of the decoder's.
	Malformed func(cause error) error
}

type (
	// Text is a string that travels without JSON's quotes.
	Text string
	// None travels as an empty body.
	None struct{}
	// Done is a response without content that travels as JSON's null.
	Done struct{}
)

// Serve registers this node's handler of the call.
func (c Call[Request, Response]) Serve(server Server, handle func(context.Context, Request) (Response, error)) {
	server.Handle(c.Name, c.Handler(handle))
}

// Handler returns the handler that decodes a request, passes it to handle, and encodes the response.
func (c Call[Request, Response]) Handler(handle func(context.Context, Request) (Response, error)) Handler {
	return func(ctx context.Context, body []byte) ([]byte, error) {
		var request Request
		if err := untyped(c).decodeRequest(body, &request); err != nil {
			return nil, err
		}

		response, err := handle(ctx, request)
		if err != nil {
			return nil, err
		}
		return encode(response)
	}
}

// Ask calls one node, which may be this one.
func (c Call[Request, Response]) Ask(ctx context.Context, send Sender, node string, request Request) (response Response, err error) {
	err = untyped(c).ask(ctx, send, node, request, &response)
	return response, err
}

// AskAll calls every node that is not down, this one included. The calls run concurrently, so that a slow node does
// not delay the others, but take gets one response at a time. The result joins the errors of the calls and of take.
func (c Call[Request, Response]) AskAll(ctx context.Context, cluster Cluster, request Request, take func(node string, r Response) error) error {
	newResponse := func() any { return new(Response) }
	return untyped(c).askAll(ctx, cluster, request, newResponse, func(node string, response any) error {
		return take(node, *response.(*Response))
	})
}

// Gather calls every node that is not down, and returns the responses by node. A node whose call fails is left out.
func (c Call[Request, Response]) Gather(ctx context.Context, cluster Cluster, request Request) map[string]Response {
	responses := map[string]Response{}
	_ = c.AskAll(ctx, cluster, request, func(node string, response Response) error {
		responses[node] = response
		return nil
	})
	return responses
}
