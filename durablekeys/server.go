package durablekeys

import "context"

// Server responds to the instances at a node's port for durable keys.
type Server interface {
	// Serve responds to a request below [StatePrefix].
	Serve(ctx context.Context, r Request) Response
	// GroupOf returns the group of the instance that has a token, for a call or before a large body is read.
	GroupOf(ctx context.Context, token string) (string, error)
}

// Request is an HTTP request for the storage of a key. After an upgrade in place, processes of different versions
// exchange it and its [Response]: add to both, and never rename or remove.
type Request struct {
	Token  string `json:"token"`
	Method string `json:"method"`
	// Path follows [StatePrefix]. It and Query have their percent-encoding.
	Path  string `json:"path"`
	Query string `json:"query,omitempty"`
	// Body is valid until the response.
	Body []byte `json:"body,omitempty"`
}

// Response has JSON as its body: a state, or with any status but 200 a problem document.
type Response struct {
	Status int    `json:"status"`
	Body   []byte `json:"body"`
}
