package client

import (
	"context"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// NotifierItem is a notifier in a listing.
type NotifierItem struct {
	fsm.Notifier
	// State is the state of its deliveries.
	State fsm.NotifierState `json:"state"`
}

// NotifierTest is the outcome of a test of a notifier.
type NotifierTest struct {
	// Node is the node that sent the requests.
	Node string `json:"node"`
	// Error is why the test message was not delivered; omitted if it was.
	Error string `json:"error,omitempty"`
	// Heartbeat is true if the notifier has a heartbeat URL, which was then requested too.
	Heartbeat bool `json:"heartbeat,omitempty"`
	// HeartbeatError is why that request failed; omitted if it succeeded.
	HeartbeatError string `json:"heartbeatError,omitempty"`
}

// NotifierMessage is the body that a notifier of the format "json" posts.
type NotifierMessage struct {
	// Version is that of this format, 1. Fields may be added without changing it.
	Version     int    `json:"version"`
	ClusterID   string `json:"clusterId"`
	ClusterName string `json:"clusterName,omitempty"`
	Notifier    string `json:"notifier"`
	// Dropped is the number of older events that were lost because too many were waiting.
	Dropped int `json:"dropped,omitempty"`
	// Events are in the order in which they happened.
	Events []NotifierEvent `json:"events"`
}

// NotifierEvent is one event of a [NotifierMessage].
type NotifierEvent struct {
	// ID is the same whenever the event is delivered again.
	ID string `json:"id"`
	// Type is "firing", "resolved", "failed" or "test".
	Type string `json:"type"`
	// At is when the event was recorded.
	At time.Time `json:"at"`
	// StatusProblem is the problem as it was when it began to fire. Its code and name tie "resolved" to "firing".
	// The message of a "resolved" event begins with "no longer the case: ", and it has no hint.
	StatusProblem
}

// PutNotifier creates or replaces a notifier.
func (c *Client) PutNotifier(ctx context.Context, n fsm.Notifier, opts ...Option) (*fsm.Notifier, error) {
	return c.exchange[fsm.Notifier](ctx, http.MethodPut, path("notifiers", n.Name), n, opts)
}

// GetNotifier reads a notifier.
func (c *Client) GetNotifier(ctx context.Context, name string, opts ...Option) (*fsm.Notifier, error) {
	return c.get[fsm.Notifier](ctx, path("notifiers", name), opts)
}

// ListNotifiers lists the notifiers with the state of their deliveries.
func (c *Client) ListNotifiers(ctx context.Context, opts ...Option) (*List[NotifierItem], error) {
	return c.get[List[NotifierItem]](ctx, path("notifiers"), opts)
}

// DeleteNotifier removes a notifier with its undelivered events.
func (c *Client) DeleteNotifier(ctx context.Context, name string, opts ...Option) error {
	return c.act(ctx, http.MethodDelete, path("notifiers", name), nil, opts)
}

// TestNotifier has the responding node send a test message and a heartbeat. A receiver that fails is
// reported in the result, not as an error.
func (c *Client) TestNotifier(ctx context.Context, name string, opts ...Option) (*NotifierTest, error) {
	return c.exchange[NotifierTest](ctx, http.MethodPost, path("notifiers", name, "test"), nil, opts)
}
