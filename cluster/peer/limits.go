package peer

import "time"

// Every limit of the package.
const (
	maxFrame      = 8 << 20  // one request or reply
	maxHello      = 1 << 10  // one handshake message
	maxMethod     = 64       // name of a method
	maxConns      = 1024     // accepted connections
	maxConnCalls  = 256      // requests under way on one connection
	maxFrameQueue = 64       // frames waiting for the writer of a connection
	maxHandshakes = 256      // of those, that have not said who they are
	maxVisitors   = 16       // nodes of other clusters that are remembered
	maxProof      = 32 << 10 // what one sends until then

	maxTunnels         = 256         // that this node relays
	maxProbes          = 4           // of links, at once
	maxRelayCandidates = 3           // in one probe
	relayPatience      = 4           // times as long may an echo take through a relay, with its second handshake
	longestDrain       = time.Second // new calls wait for so long at most while a lane changes its route
	relayMemory        = time.Minute

	smallKnock = 6        // the head of a hello
	largeProbe = 20 << 10 // fills the largest packets

	tlsRecord      = 16 << 10
	plainBuffer    = 64 << 10
	firstBodyBytes = 256 << 10 // what a frame may take before its bytes have arrived

	maxTurns    = 2 // handshakes with minor nodes that a node leads at once
	longestTurn = 500 * time.Millisecond

	// MinorPatience is how many times longer a response may take on a stream to or from a minor node.
	MinorPatience = 5

	// A stream of calls, or one to a minor node, may take longer: a busy node that dials all others needs seconds for them.
	handshakeTimeout = 2 * time.Second
	longestHandshake = 8 * time.Second

	frameTimeout  = 30 * time.Second // from a frame's length to its last byte
	visitorMemory = 30 * time.Second // after its last connection
	acceptPause   = 100 * time.Millisecond
)
