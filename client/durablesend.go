package client

import (
	"context"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// durableSendTime is more than a node takes for a [DurableRequest].
const durableSendTime = time.Minute

// DurableRequest is an operator's request for several durable keys. The program gets it with "operator": true in a turn, and
// otherwise with the header Paceline-Shard-Operator. No client of the proxy can cause either.
type DurableRequest struct {
	// KeysBase64 are 1 to 1,000 base64-encoded keys.
	KeysBase64 []string `json:"keysBase64"`
	// Method is GET, POST, PUT, PATCH or DELETE; POST by default.
	Method string `json:"method,omitempty"`
	// Path is the path, with an optional query. Each {key} in it becomes the percent-encoded key.
	Path string `json:"path"`
	// Headers are further headers, such as Content-Type.
	Headers map[string]string `json:"headers,omitempty"`
	// Base64 is the base64-encoded body, of up to 256 KiB.
	Base64 string `json:"base64,omitempty"`
	// ID names the request. Each key's Idempotency-Key is derived from it, so with turns, a key takes a repeat within
	// its service's idempotencyTTL only once.
	ID string `json:"id"`
	// Rate is the most keys per second. By default there is no limit.
	Rate int `json:"rate,omitempty"`
	// Concurrency is the most keys at a time, up to 256; 16 by default.
	Concurrency int `json:"concurrency,omitempty"`
}

// DurableResponses are the responses to a [DurableRequest].
type DurableResponses struct {
	// Items are in the order of the keys. The node begins keys for 10 s, and waits 45 s more for their responses. If
	// there are fewer items than keys, the remaining keys have not got the request.
	Items []DurableResponse `json:"items"`
}

// DurableResponse is the response of one durable key.
type DurableResponse struct {
	// Status is the HTTP status of the program's response; omitted if there was none.
	Status int `json:"status,omitempty"`
	// Text is the first KiB of the response's body, or else the reason why there was no response.
	Text string `json:"text,omitempty"`
	// Unknown says that there was no response, but the request may have taken effect.
	Unknown bool `json:"unknown,omitempty"`
}

// SendToDurableKeys sends a request to some of a group's durable keys. It needs the role deployer, and the right to change the
// keyspace GROUP-data. It does not repeat a call that a node may have begun.
func (c *Client) SendToDurableKeys(ctx context.Context, group string, r DurableRequest, opts ...Option) (*DurableResponses, error) {
	at := path("keyspaces", fsm.DurableDataName(group), "durable-requests")
	return c.exchange[DurableResponses](ctx, http.MethodPost, at, r, append(opts, unkeyed, func(r *request) { r.blocking = durableSendTime }))
}
