package durablekeys

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// The limits of turns (ADR 129). Sizes are in bytes.
const (
	// MaxRequest is the size of a request's body.
	MaxRequest = 1 << 20
	// MaxResponse is the size of the response to a GET. Any other is stored, and may have MaxStoredResponse.
	MaxResponse       = 4 << 20
	MaxStoredResponse = 256 << 10
	// MaxResponseHeaders is the size of a response's header fields, and MaxResponseFields their number.
	MaxResponseHeaders = 16 << 10
	MaxResponseFields  = 80
	// MaxIdempotencyKey is the length of that header's value.
	MaxIdempotencyKey = 255
	// MaxReads is how often one turn may reply with a read. Together their results take at most MaxRead twice.
	MaxReads = 8

	// One turn sends at most MaxSend messages, each with at most MaxMessage of JSON.
	MaxSend    = 1000
	MaxMessage = 256 << 10
	// A client's turn may leave MaxOutbox messages waiting in its key, whose JSON takes MaxOutboxSize. Other turns may leave more.
	MaxOutbox     = 100_000
	MaxOutboxSize = 32 << 20

	// DefaultIdempotencyTTL is that of a service which sets none.
	DefaultIdempotencyTTL = 10 * time.Minute
	// OverdueReceiptStay is for how much longer such a service recognizes a repeat, while the store has capacity.
	OverdueReceiptStay = 24 * time.Hour
)

// The kinds of error of a turn, beside those of [fsm]. None follows a turn that takes effect.
const (
	// NotLeader is for a node that does not lead the key's stored shard, or no longer as it did when the turn began.
	NotLeader fsm.Kind = "not_leader"
	// NoTurns is for an owner whose version has the storage protocol.
	NoTurns fsm.Kind = "no_turns"
	// Unhandled is for an owner whose version lacks what a [Run] needs.
	Unhandled fsm.Kind = "unhandled"
	// OtherVersion is for an owner whose version is not the one of the turn's earlier runs.
	OtherVersion fsm.Kind = "other_version"
	// NotAllowed is for a message to a group that does not list the sender's.
	NotAllowed fsm.Kind = "not_allowed"
	// OwnerLost is for an owner that has ended or was given up before it replied.
	OwnerLost fsm.Kind = "owner_lost"
	// BadReply is for a program that has failed, or whose reply cannot be used. TimedOut is for one that was too slow.
	BadReply fsm.Kind = "bad_reply"
	TimedOut fsm.Kind = "timeout"
	// Withdrawn is for a request whose client has left while it waited.
	Withdrawn fsm.Kind = "withdrawn"
	// Compressed is for a request whose JSON has a content coding.
	Compressed fsm.Kind = "unsupported_media_type"
)

// The results of a turn.
const (
	// TurnCommitted has taken effect. For a task, it means that the run has ended the task.
	TurnCommitted = "committed"
	// TurnRead has responded without a commit, as a GET does.
	TurnRead = "read"
	// TurnReplayed had taken effect before, and did not run again.
	TurnReplayed = "replayed"
	// TurnFailed has ended with an error, or with a status that commits nothing.
	TurnFailed = "failed"
	// TurnUnknown may have been committed. If it was, its repeat is replayed. The counters of turns have it as failed.
	TurnUnknown = "unknown"
)

// KindRequest is the kind of the turn for a client's request.
const KindRequest = "request"

// MessageOf returns the text of an error without the resource that it names.
func MessageOf(err error) string {
	if e, is := errors.AsType[*fsm.Error](err); is && e.Noun == "" {
		return e.Message
	}
	return err.Error()
}

// TurnTaker is what the proxy that a client asks needs of turns.
type TurnTaker interface {
	// TakeTurn has a request take effect at most once, and returns its response in HTTP/1.1. head is the request's, as an
	// instance would get it. Only an error of the kind UnknownOutcome or [Accepted] may follow a turn that takes effect.
	// client may be nil.
	TakeTurn(ctx context.Context, group, key string, head, body []byte, client Client) (response []byte, err error)
}

// Client is who waits for the response to a request.
type Client interface {
	// HasLeft reports whether it has closed its connection. It is called from another goroutine.
	HasLeft() bool
}

// LoggedClient is a [Client] whose request has a record in an access log.
type LoggedClient interface {
	// NoteTurn gets the ID of the request's turn, before that is sent.
	NoteTurn(id string)
}

// TurnSender is what the leader of a stored shard needs of its proxy.
type TurnSender interface {
	// SendTurn posts a turn to the owner of its key. It returns nil once run.Accept has accepted the reply. The kind of
	// any error classifies the attempt, and it is a [LostError] if the owner may have crashed.
	SendTurn(ctx context.Context, run *Run) error
}

// StatusReads stands for the status of a reply that only has a read. The turn's last run decides, so this one neither
// proves a version nor counts against it. No reply can have a status below 200.
const StatusReads = 102

// Run is one run of a turn in the program.
type Run struct {
	Group, Key string
	// JSON is the turn as the program gets it, and ID is the one in it.
	JSON  []byte
	ID    string
	Trace Trace
	// TraceState is "" unless the turn is that of a request or an opening with a trace.
	TraceState TraceState
	// Kind names the scheduled work that the turn is for, and Delivery describes it. They are "" and nil for a client's request.
	// A question has a Kind, but no Delivery.
	Kind     string
	Delivery *Delivery
	// Needs, unless it is empty, must be in the owner's [fsm.Instance.Handles].
	Needs string
	// Earlier, unless it is zero, is the release that has got the turn's earlier runs; see [Run.MayReach].
	Earlier fsm.Release
	// Progress, unless it is nil, gets the lines at the beginning of the response, until it reports that one is no progress.
	Progress func(line []byte) bool
	// MayWait lets the run wait for a round, and IsSuspect says that an earlier run has lost its owner (ADR 154).
	MayWait, IsSuspect bool
	// The sender sets Round if the run has joined one, and Waited to its wait for that. The caller must leave the round.
	Round  Round
	Waited time.Duration
	// Handles and Release are those of the instance which has replied. The sender sets them before it calls Accept.
	Handles []string
	Release fsm.Release
	// Instance has the ID of the instance that got the last attempt. The sender sets it, perhaps after SendTurn has returned an error.
	Instance atomic.Pointer[string]
	// Accept checks the program's reply, which it may keep, and returns the status by which the owner's version is judged,
	// or [StatusReads].
	// It may be called after SendTurn has returned an error.
	Accept func(reply []byte) (status int, err error)
}

// MayReach reports whether an instance of a release may get the run. A program finds the results of its reads by their
// positions, so another version could take a price for the check of a session.
func (r *Run) MayReach(release fsm.Release) bool {
	return r.Earlier.IsZero() || r.Earlier.SameVersion(release)
}

// Round is a set of runs that have gone to their owner together. The next round waits briefly for their commits.
type Round interface {
	Leave()
}

// Message is one that a turn sends. It is due at At or, if that is zero, after Delay.
type Message struct {
	// ID is random, or derives from the turn's ID. Package entries sets it.
	ID string
	// Group is the receiver's; "" for the sender's own.
	Group string
	To    string
	JSON  []byte
	At    time.Time
	Delay time.Duration
}

// IsDelayed reports whether the message names a time or a delay.
func (m Message) IsDelayed() bool { return !m.At.IsZero() || m.Delay > 0 }
