package durablekeys

import "context"

// The kinds of turn that belong to listeners (ADR 136). Only the last is scheduled work.
const (
	KindOpen  = "open"
	KindFrame = "frame"
	KindClose = "close"
)

// The limits of listeners. Sizes are in bytes.
const (
	// MaxListeners is how many a key may have, with those whose closing turn is waiting.
	MaxListeners = 10_000
	// MaxFrame is the size of a frame in either direction, and of a line of progress.
	MaxFrame = 256 << 10
	// MaxAttachment is the size of a listener's attachment as JSON.
	MaxAttachment = 2 << 10
	// One turn publishes at most MaxPublish frames, which take MaxPublishSize with their receivers. It closes at most MaxClose listeners.
	MaxPublish     = 1000
	MaxPublishSize = 1 << 20
	MaxClose       = 256
)

// StatusNoListeners is the status of a closing turn that was not sent, because its owner's version does not handle listeners.
const StatusNoListeners = 11

// Reason is why a listener has been closed. Its client and its closing turn get it.
type Reason string

// The reasons. They are stored, and programs rely on them.
const (
	// ByClient is also for a broken connection.
	ByClient  Reason = "client"
	ByProgram Reason = "program"
	// FrameFailed is for a frame whose turn has not taken effect, or may not have.
	FrameFailed  Reason = "failed"
	InvalidFrame Reason = "invalid"
	LargeFrame   Reason = "too_large"
	RateLimited  Reason = "rate_limited"
	TooSlow      Reason = "slow"
	NodeStopping Reason = "stopping"
	// Restricted is for a service that has narrowed its access, or is in maintenance.
	Restricted Reason = "restricted"
	// NoListeners is for a key whose owner has a version without listeners.
	NoListeners Reason = "version"
	// Gap is for a listener that would miss a publication, or whose key has been deleted or restored.
	Gap Reason = "gap"
	// Lost is for a listener whose node has lost contact with its key.
	Lost Reason = "lost"
)

// Reasons has all of them.
var Reasons = []Reason{ByClient, ByProgram, FrameFailed, InvalidFrame, LargeFrame, RateLimited, TooSlow, NodeStopping, Restricted, NoListeners, Gap, Lost}

// Frame is one message of a WebSocket, or one event.
type Frame struct {
	Data     []byte `json:"data"`
	IsBinary bool   `json:"binary,omitempty"`
}

// AddressedFrame is a frame that a turn publishes.
type AddressedFrame struct {
	Frame
	// To has the IDs of its listeners, each once. It is empty for all listeners.
	To []string `json:"to,omitempty"`
}

// Cursor names a publication of a key. Numbers can recur, so it also has a random ID. It is zero before the first.
type Cursor struct {
	Number uint64 `json:"number"`
	ID     uint64 `json:"id"`
}

// Publication is what one transaction has published: its frames, and then the listeners that it closes.
type Publication struct {
	Cursor Cursor           `json:"cursor"`
	Frames []AddressedFrame `json:"frames,omitempty"`
	Close  []string         `json:"close,omitempty"`
	Reason Reason           `json:"reason,omitempty"`
}

// ListenerOpener is what the proxy that a client asks needs of listeners.
type ListenerOpener interface {
	// Open runs an opening turn, like [TurnTaker.TakeTurn]. The listener is nil unless the response has accepted it.
	Open(ctx context.Context, group, key string, head []byte, client Client) (response []byte, l Listener, err error)
}

// Listener is an accepted connection at the node that holds it.
type Listener interface {
	// Start passes what is published after the opening turn to a connection.
	Start(to Connection)
	// Take runs the turn of the client's next frame. After an error, the caller must close the connection.
	Take(ctx context.Context, f Frame, client Client) error
	// End stops the publications, and has the closing turn run. It is called once, after the last Take.
	End(ctx context.Context, why Reason)
}

// Connection is a listener's way to its client. Its methods must not wait, and are not called concurrently.
type Connection interface {
	Send(f *SharedFrame)
	// Close ends the connection after the frames that it has been sent.
	Close(why Reason)
}

// SharedFrame is a frame on its way to many connections. The first of each protocol encodes it for the others.
type SharedFrame struct {
	Frame
	AsWebSocket, AsEvent []byte
	// Receivers is how many connections share its memory; 0 for one.
	Receivers int
}
