package fsm

import (
	"context"
	"iter"
	"time"
)

type contextKey int

const (
	actorKey contextKey = iota
	requestKey
	fingerprintKey
	clientKey
)

// WithActor names who asks for the writes proposed under ctx: a role of a
// token, or a control loop such as "autoscaler".
func WithActor(ctx context.Context, actor string) context.Context {
	return context.WithValue(ctx, actorKey, actor)
}

// WithRequestID makes the one write proposed under ctx apply once, however
// often it is sent.
func WithRequestID(ctx context.Context, id string) context.Context {
	return context.WithValue(ctx, requestKey, id)
}

// WithFingerprint tells what a client has sent for the write proposed under ctx,
// by a hash of it. It is used from [LevelFingerprint] on.
func WithFingerprint(ctx context.Context, hash uint64) context.Context {
	return context.WithValue(ctx, fingerprintKey, hash)
}

// WithClient tells where the request came from that the writes proposed under ctx are
// for. It is used from [LevelAudit] on.
func WithClient(ctx context.Context, c Client) context.Context {
	return context.WithValue(ctx, clientKey, c)
}

// ClientFrom returns the client of ctx, or the zero value.
func ClientFrom(ctx context.Context) Client { c, _ := ctx.Value(clientKey).(Client); return c }

// ActorFrom returns the actor of ctx, or "".
func ActorFrom(ctx context.Context) string { s, _ := ctx.Value(actorKey).(string); return s }

// RequestIDFrom returns the request id of ctx, or "".
func RequestIDFrom(ctx context.Context) string { s, _ := ctx.Value(requestKey).(string); return s }

// FingerprintFrom returns the fingerprint of ctx, or 0.
func FingerprintFrom(ctx context.Context) uint64 {
	f, _ := ctx.Value(fingerprintKey).(uint64)
	return f
}

// Cluster is the replicated state as every part of a node sees it. A part that
// needs more says so in an interface of its own.
type Cluster interface {
	// Propose has a command applied, and returns once this node's state shows
	// it. Actor and request id come from ctx.
	Propose(ctx context.Context, c Command) (Result, error)
	// State is the newest state that this node has applied, without waiting.
	State() *State
	// Watch yields the changes after an index, until ctx ends. An error, such
	// as having lagged behind, ends it; the reader then takes the whole State.
	Watch(ctx context.Context, from uint64) iter.Seq2[ChangeSet, error]
}

// ChangeSet is the changes of one log entry, as a watcher sees them.
type ChangeSet struct {
	Index uint64
	Time  time.Time
	// Changes are in the order in which they were made. It is empty when
	// Reset is set.
	Changes []Change
	// Reset says that the state was replaced as a whole, by a snapshot: the
	// reader must look at all of it again.
	Reset bool
}
