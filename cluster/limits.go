package cluster

import (
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

// The limits of the package. They bound everything that grows with input or with
// the number of peers.
const (
	// The write path.
	maxQueued         = 65_536   // commands waiting on one node
	maxQueuedBytes    = 64 << 20 // their bodies
	maxBatchCommands  = 1024     // commands in one entry
	maxBatchBytes     = 1 << 20  // their bodies, before the last one
	maxBatchesFlying  = 2        // batches of one node under way at once
	maxBatchSpread    = 48       // newest minus oldest batch under way; fsm remembers 64
	maxForwardedBytes = 4 << 20  // one forwarded batch as received

	maxRecentBatches = 512 // batches whose outcome is remembered

	// Reads and watches.
	maxRingSets    = 4096   // change sets kept for watchers
	maxRingChanges = 16_384 // rows in them

	// Gossip.
	maxMembers     = 512       // names known
	maxGossipState = 256 << 10 // one exchange of address books
	maxGossipMeta  = 512       // what memberlist carries for a node
	retransmits    = 20        // of one piece of news by one node, times log10 of the nodes
	smallFanout    = 3         // packets of news in each interval
	largeFanout    = 0         // with more than maxSmallGossip nodes, news travels only with probes and their responses
	maxSmallGossip = 15

	smallIndirectProbes = 3 // nodes that are asked to repeat a late probe
	largeIndirectProbes = 1

	// Log and snapshots.
	maxCachedLogs     = 1024     // entries kept in memory for replication
	maxCachedLogBytes = 1 << 20  // their data
	maxSnapshot       = 4 << 30  // bytes of a snapshot from outside
	maxHeldTail       = 32 << 20 // entries held back while the node heals
	maxAppendEntries  = 64       // entries in one replication message
	maxIdleStreams    = 3        // streams that Raft's transport keeps to one node
	maxTermJump       = 1 << 32  // terms that a message may be ahead of this node

	// Comparisons of digests ask this many peers, and are so many times rarer in a large cluster.
	maxDigestPeers      = 6
	largeDigestSlowdown = 5

	// A cluster with more nodes than this is large: see pace.go.
	maxSmallCluster = 7
)

// Waits that are not part of a timing profile.
const (
	defaultProposeWait = 5 * time.Second
	leaveWait          = 30 * time.Second
	startJoinWait      = time.Second
	stopLinger         = 50 * time.Millisecond // after the hand-over, at least
	stopPatience       = time.Second           // for writes that were accepted
	byeTimeout         = 200 * time.Millisecond
	retryWaitMin       = 2 * time.Millisecond
	retryWaitMax       = 100 * time.Millisecond

	// silenceWindow is for how long, at least, a late heartbeat is taken into
	// account.
	silenceWindow = time.Minute
	// steadyTerm is how long a node must have led to campaign again after it lost
	// its followers.
	steadyTerm = time.Second
)

// leaderBackoff is the pause between two attempts that need a leader.
var leaderBackoff = async.Backoff{First: retryWaitMin, Max: retryWaitMax}
