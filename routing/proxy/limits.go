package proxy

import (
	"time"

	"github.com/pacelinehq/paceline/routing/internal/outlet"
)

// The limits of the data plane that no service can change.
const (
	// scratchLimit is the largest scratch buffer that is kept for reuse.
	scratchLimit = 128 << 10
	// drainLimit is how much of an answer that is thrown away is read, to
	// keep its connection.
	drainLimit = 64 << 10
	// maxInterim bounds the 1xx answers to one request.
	maxInterim = 16
	// maxIdlePerInstance and idleUpstream bound the idle connections to an
	// instance.
	maxIdlePerInstance = 256
	idleUpstream       = 30 * time.Second
	// janitorEvery is how often idle connections and ejections are checked.
	janitorEvery = 250 * time.Millisecond
	// probeAgain is the pause between two probes of a node, and the first time out
	// of an unresponsive instance.
	probeAgain = time.Second
	// maxSuspects bounds the instances of a node that one probe connects to.
	maxSuspects = 8
	// maxProbes bounds the probes under way.
	maxProbes = 64
	// maxAgentProbes bounds the probes of agents under way.
	maxAgentProbes = 16
	// lastPause bounds the pause between two attempts of a request that all
	// instances refuse; see timing.firstPause.
	lastPause = 500 * time.Millisecond
	// maxWakings bounds the commands under way that wake groups, and those that
	// are to be woken next; proposeTimeout bounds each command: the cluster holds
	// it while it has no leader.
	maxWakings     = 64
	proposeTimeout = 5 * time.Second
	// defaultMemory stands in for [Config].MemoryBytes.
	defaultMemory = 4 << 30
	// acceptPause is the pause after a failed accept, so that a machine out of
	// descriptors does not spin.
	acceptPause = 20 * time.Millisecond
	// maxBridges bounds the bridges at which internal ports listen.
	maxBridges = 64
	// assignTimeout is how long a new session waits for the cluster: longer
	// than the loss of a leader takes, so that it shows as latency only.
	assignTimeout = 2 * time.Second
	// maxFrame is the smallest limit that HTTP/2 allows. A connection keeps a buffer as large as its largest frame.
	maxFrame = 16 << 10
	// smallStreamBody is what net/http buffers of a response of HTTP/2, so that writing it cannot block.
	smallStreamBody = 4 << 10
	// maxGathered bounds the bytes that a connection of HTTP/2 gathers for one write.
	maxGathered = 8 << 10
	// answerTimeout bounds the writing of an answer of the proxy itself.
	answerTimeout = 5 * time.Second
	// lingerBytes bounds what is discarded of a refused request; see timing.linger.
	lingerBytes = 1 << 30
)

const (
	// defaultIdle and defaultStall hold where no service says otherwise.
	defaultIdle  = time.Minute
	defaultStall = 30 * time.Second
	// uploadGrace is how long an answer that has begun waits for the rest of
	// its request's body.
	uploadGrace = 100 * time.Millisecond
)

// timing has the times that no service chooses. They are fields, and not constants,
// so that a test need not last as long as they do.
type timing struct {
	// head bounds the time between the first byte of a request and the end of
	// its head, however slowly it trickles in.
	head time.Duration
	// warm is how long an idle connection keeps its buffers.
	warm time.Duration
	// recent is how long a connection to an instance may be idle and still carry a request that
	// cannot be repeated, unless the instance announces its timeout. gunicorn closes it after 2 s.
	recent time.Duration
	// drain is how long an idle connection of a listener that closes may bring
	// one more request.
	drain time.Duration
	// relisten is the pause between attempts to listen on a service's port.
	relisten time.Duration
	// wake is the least time between two commands that wake the same group.
	wake time.Duration
	// firstPause is the first pause of a request that all instances refuse; each
	// further one is twice as long, up to lastPause.
	firstPause time.Duration
	// stuck is how long a client of HTTP/2 may take nothing of what it is sent.
	stuck time.Duration
	// unacknowledged is how long the client of a listener's event stream may take to acknowledge data, as a WebSocket's has for a pong.
	unacknowledged time.Duration
	// abandoned is how long a connection of HTTP/2 may be without a request; more than its idle timeout.
	abandoned time.Duration
	// linger bounds how long the rest of a refused request is discarded, so that the client gets the
	// response and not a reset. lingerPause bounds each pause in it. lingerStream is linger for HTTP/2,
	// whose clients read while they write.
	linger, lingerPause, lingerStream time.Duration
	// suspect is how long an instance may answer nobody, while a request waits,
	// before it is probed.
	suspect time.Duration
	// probeConnect bounds a probe's wait for a connection, probeAnswer that for a
	// node's answer. With suspect and two ticks of the janitor, they are less than
	// two seconds.
	probeConnect, probeAnswer time.Duration
	// agentPause is the pause between two probes of an agent, and unreachedPause that for one that has never responded.
	agentPause, unreachedPause time.Duration
	// crashNotice is how long a proxy waits to hear that an instance has crashed, before its lost
	// connections count against its version.
	crashNotice time.Duration
	// lostGrace is how long the requests under way at a lost instance may take to finish.
	lostGrace time.Duration
	// lateRefusal is how long the head of an owner's gRPC response waits for trailers that make it a refusal.
	lateRefusal time.Duration
	// suspectTurn is for how long a suspect turn that hangs, or has lost its owner again, holds up the next one.
	suspectTurn time.Duration
}

func standardTiming() timing {
	return timing{
		head: 10 * time.Second, warm: time.Second, drain: 2 * time.Second, relisten: 2 * time.Second, wake: time.Second, firstPause: 20 * time.Millisecond, stuck: defaultStall,
		unacknowledged: outlet.KeepAlive,
		recent:         time.Second, suspect: 500 * time.Millisecond, probeConnect: 600 * time.Millisecond, probeAnswer: 600 * time.Millisecond,
		linger: 30 * time.Second, lingerPause: 5 * time.Second, lingerStream: 500 * time.Millisecond,
		agentPause: probeAgain, unreachedPause: 30 * time.Second, lateRefusal: 100 * time.Millisecond,
		crashNotice: 3 * time.Second, lostGrace: 2 * time.Second, abandoned: defaultIdle + defaultStall, suspectTurn: time.Second,
	}
}
