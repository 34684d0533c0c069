package client

import (
	"context"

	"github.com/pacelinehq/paceline/fsm"
)

// BusyKeys ranks the durable keys of a group by their work of the last 30 to 60 seconds.
type BusyKeys struct {
	// Keys has the busiest key first.
	Keys []BusyKey `json:"keys"`
	// MissingNodes have not responded. The keys that they lead are left out.
	MissingNodes []string `json:"missingNodes,omitempty"`
}

// BusyKey is the recent work of a durable key. Each node counts only its busiest keys, so the figures are lower bounds.
type BusyKey struct {
	// Key is the durable key.
	Key string `json:"key"`
	// KeyBase64 is the base64-encoded key, if it is not text. Key then has U+FFFD for each invalid byte.
	KeyBase64 string `json:"keyBase64,omitempty"`
	// Turns counts its requests, messages and alarms, and the questions that it has got. GET and HEAD do not count.
	Turns int `json:"turns"`
	// WaitedSeconds adds up the times that its turns have waited in the queue, also those that have given up or are still waiting.
	WaitedSeconds float64 `json:"waitedSeconds"`
	// Queued counts those that are waiting now. One sender's messages count as one.
	Queued int `json:"queued"`
}

// BusiestDurableKeys ranks a group's durable keys that begin with a prefix by their turns, or with WithFilter("by", "waiting")
// by their waiting time. WithLimit sets their number. It needs the right to read the keyspace GROUP-data.
func (c *Client) BusiestDurableKeys(ctx context.Context, group, prefix string, opts ...Option) (*BusyKeys, error) {
	at := path("keyspaces", fsm.DurableDataName(group), "durable-busiest")
	return c.get[BusyKeys](ctx, at, append([]Option{query("prefix", prefix)}, opts...))
}
