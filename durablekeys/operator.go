package durablekeys

import "context"

const (
	// OperatorHeader marks an operator's request. Like [AlarmHeader], no client of the proxy can send it.
	OperatorHeader = "Paceline-Shard-Operator"

	// MaxOperatorBody is the size of such a request's body.
	MaxOperatorBody = 256 << 10
	// MaxExcerpt is how many bytes of the response's body the operator gets.
	MaxExcerpt = 1 << 10
)

// OperatorSender is what the API needs of its node's proxy.
type OperatorSender interface {
	// SendOperatorRequest sends a request to the owner of its key, by that owner's protocol. Only an error of the kind
	// UnknownOutcome may follow a request that has taken effect.
	SendOperatorRequest(ctx context.Context, r OperatorRequest) (OperatorResponse, error)
}

// OperatorRequest is a request that an operator sends to one key. Its parts must be valid in HTTP/1.1.
type OperatorRequest struct {
	Group, Key     string
	Method, Target string
	// Headers have no Host, and none that frames the body.
	Headers map[string]string
	Body    []byte
}

// OperatorResponse is the program's response, with up to [MaxExcerpt] bytes of its body.
type OperatorResponse struct {
	Status  int
	Excerpt []byte
}
