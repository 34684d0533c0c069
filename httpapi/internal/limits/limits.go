package limits

import "time"

// The limits of requests and of the server.
const (
	// MaxBodyBytes is the largest JSON body.
	MaxBodyBytes = 1 << 20
	// MaxSnapshotBytes is the largest snapshot that can be restored.
	MaxSnapshotBytes = 4 << 30
	// MaxDepth is how deep JSON may nest.
	MaxDepth = 32
	// DefaultPage and MaxPage are the sizes of a page of a listing.
	DefaultPage = 100
	MaxPage     = 1000
	// MaxSamples is how many samples one request may push.
	MaxSamples = 1000
	// MaxHeartbeatOutput is how much an instance may say in a heartbeat.
	MaxHeartbeatOutput = 4 << 10
	// RouteAttempts is how often a session is routed again because its
	// instance has ended meanwhile.
	RouteAttempts = 3
	// ProvenAfter is how long an instance without a health check has to run before
	// a command that waits for its group believes in it.
	ProvenAfter = 3 * time.Second
	// MaxFieldErrors bounds the field errors of one problem.
	MaxFieldErrors = 64

	// DefaultConnections caps the open connections of a server. It and the next three limits each have a reserve of a
	// quarter on top, for the tokens that hold little.
	DefaultConnections = 16384
	// MaxStreams caps the open event and log streams.
	MaxStreams = 1024
	// MaxBlocked caps the blocking reads that wait at one time.
	MaxBlocked = 2048
	// MaxWatchers caps the readers that wait for services, blocking or by a
	// stream. One costs a connection, and shares everything else.
	MaxWatchers = 12288

	// DefaultWriteTimeout is how long a write may wait for a quorum.
	DefaultWriteTimeout = 5 * time.Second
	ReadTimeout         = 5 * time.Second
	SnapshotTimeout     = 10 * time.Minute
	UploadTimeout       = time.Hour
	LeaveTimeout        = 30 * time.Second
	DefaultWait         = 30 * time.Second
	MaxWait             = 10 * time.Minute
	ConsulDefaultWait   = 5 * time.Minute

	HeaderTimeout    = 5 * time.Second
	BodyTimeout      = 30 * time.Second
	AnswerTimeout    = 60 * time.Second
	IdleTimeout      = 2 * time.Minute
	StreamTimeout    = 10 * time.Second // one write of a stream
	BulkWriteTimeout = 5 * time.Minute  // the reader of a backup or an export may stall, as the other end of a pipe does
	MaxHeaderBytes   = 16 << 10
	MaxHeaderFields  = 500
	MaxQueryBytes    = 4 << 10
	MaxRequestIDLen  = 64
	MaxTokenFile     = 4 << 20
	MaxTokens        = 256
	MinToken         = 16

	EventSetsKept    = 2048 // change sets that the event stream remembers
	EventChangesKept = 16384
	MaxSetsAtOnce    = 256
	MaxAnswersKept   = 4096     // encoded responses of services, each of one filter
	MaxAnswerBytes   = 64 << 20 // of them all
	MaxScrapes       = 4
	Heartbeat        = 15 * time.Second
	EventRetry       = time.Second
	HubBackoff       = 100 * time.Millisecond
	DefaultTail      = 100
	MaxTail          = 10_000
	LogWait          = 10 * time.Second
	LogPoll          = 200 * time.Millisecond
	MaxReason        = 256
	MaxRepeated      = 16 // values of one query parameter
	StatusInstances  = 1000
	PatchAttempts    = 5
	ReplaceAttempts  = 100 // many, because the client has set no condition and expects no conflict

	MaxUnixMilli = 253_402_214_399_999 // the last that JSON can have in every time zone, in the year 9999
	MaxPrice     = 1e9                 // of an instance for an hour

	MaxStatusRows = 100 // rows in each list of a status
	RecentChanges = 5   // changes of size of a status

	MaxSampleSkew     = 5 * time.Minute
	StaleNotReady     = 10 * time.Second
	ContactCheck      = time.Second     // between two looks at the age of the state
	StaleRepeat       = 9 * time.Second // before the next look, once waiting readers were sent away
	DefaultRetryAfter = time.Second
)

// LingerStream is how long an HTTP/2 stream with an unread body stays open after its response.
const LingerStream = 500 * time.Millisecond

// The pace of GET /v1/state.
const (
	StateBatch = 50 * time.Millisecond // changes within this time share one update
	StatePulse = time.Second           // an empty update lets a reader tell a quiet node from a frozen one
)

// The defaults of an invitation.
const (
	DefaultInvitationUses = 1
	DefaultInvitationTTL  = time.Hour
)
