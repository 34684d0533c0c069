package main

import "time"

// Bounds of everything that waits, queues or grows.
const (
	nodes = 3

	startDeadline   = 30 * time.Second // from the start of the processes to a leader
	stopDeadline    = 10 * time.Second // from SIGTERM to SIGKILL at the end
	attemptDeadline = 5 * time.Second  // of one request: longer is "hung"
	targetDeadline  = time.Second      // of one request at the node under fault
	writeDeadline   = 15 * time.Second // of one write with all its attempts
	retryPause      = 20 * time.Millisecond
	healDeadline    = 30 * time.Second // from the end of a fault to a whole cluster

	valueBytes    = 100
	keysPerClient = 1000    // a client writes this many names in turn
	readKeys      = 10_000  // names that reads choose from
	failoverRate  = 200     // writes a second
	maxInFlight   = 4000    // writes of a failover trial that wait at once
	maxSamples    = 400_000 // latencies kept by one client
	maxErrorTexts = 5       // different errors that are reported in words
)

// Bounds of the comparison of proxies.
const (
	origins        = 3
	churnOrigins   = 6                      // the size that the group is scaled to and from
	maxOrigins     = 12                     // of the group
	drainGrace     = 500 * time.Millisecond // from draining an origin to its signal
	originStop     = 300 * time.Millisecond // from the signal to its end
	proxyDeadline  = 10 * time.Second       // from the start of a proxy to its first answer
	churnDeadline  = time.Minute            // of one run of changes
	maxOriginConns = 20_000
	originBytes    = 119 // of an answer
	maxSlowMs      = 10_000
	maxBigKiB      = 4096
	maxAnswer      = 4 << 20 // of an API
	maxHeadBytes   = 8 << 10
	maxPinPasses   = 20
	maxLoopSamples = 2_000_000 // latencies kept by one loop
	idlePerSource  = 8000      // connections from one loopback address
	maxIdle        = 100_000
	webSockets     = 1500
	settleMemory   = 15 * time.Second // until a node has given back what a load has left

	saturationConns = 64 // keep-alive connections, as of the fixed rate
	largeConns      = 16
	stickyCookies   = 256

	http2Conns        = 16 // share as many requests in flight as there are saturationConns
	minH2loadRequests = 1000
	h2loadDeadline    = 5 * time.Minute // of one run
	handshakeClients  = 16
	manyCertificates  = 1000
	importDeadline    = 2 * time.Minute // from the last secret to the last certificate's first handshake
)

// Bounds of the comparison with a release.
const (
	minPairs      = 2
	warmTurns     = 4  // of each side, before a load is measured
	measuredTurns = 16 // of each side in one pair
	writesPerTurn = 1000
	readsPerTurn  = 2000

	regressSettling = 2 * time.Second // before the idle window
	regressIdle     = 4 * time.Second

	deployedInstances = 12
	deployBake        = 500 * time.Millisecond
)

// Bounds of the comparison of durable keys.
const (
	maxCounterTries = 100 // of a write that conflicts
	calmPolls       = 5   // without a moving shard, until a cluster counts as settled

	leaderFollows = 3 * time.Second // from a new owner to the move of the stored shard's leader

	probedKeys      = 24
	probeStride     = 11                     // between their shards
	counterPause    = 10 * time.Millisecond  // from a response to the key's next request
	counterPatience = 100 * time.Millisecond // from a request without a response to the next
	afterThaw       = 2 * time.Second        // of load, before the ledger is checked

	paymentRate  = 200 // a second
	paymentCount = 10 * paymentRate
	creditPoll   = 2 * time.Millisecond // from a read of the payee to the next

	leastManyKeys = 10_000
	fillClients   = 512
	alarmRate     = 500 // a second
	dueAlarms     = 10 * alarmRate
	alarmLead     = 3 * time.Second // from setting the first of them to its time
)

// Bounds of the section on durable keys that outgrow memory.
const (
	diskNodeMiB     = 512
	largeValueBytes = 5 << 10

	importBatch    = 190 // keys, which stay below the 1 MiB of a request
	importClients  = 6
	importPatience = 6 * time.Minute  // of one batch; longer than its receipts last
	bulkDeadline   = 30 * time.Minute // of whatever reads all the data

	warmRounds     = 2 // of as many turns as there are keys, until the cleaner works
	measuredRounds = 4
	diskPasses     = 6 // of each load whose CPU time is compared

	upkeepTurnRate = 200              // a second
	calmTurns      = 15 * time.Second // before a backup or an erasure
)

// Bounds of the comparison of listeners.
const (
	openingClients = 16 // connect at the same time

	fanoutListeners = 1000
	postRate        = 10 // a second
	warmPosts       = 10

	idleListeners = 8000
	idleRooms     = 2000
	idleListening = 25 * time.Second // in which each listener of Paceline gets one ping
	wakePause     = time.Millisecond // between the posts that follow

	chatPause    = 20 * time.Millisecond // between the posts of a room under a fault
	noticedPause = 500 * time.Millisecond
	calmChat     = 2 * time.Second // without such a pause, until a chat counts as recovered
)

// Bounds of the comparison with Swarm.
const (
	smallService = 3 // containers
	usualService = 6
	largeService = 30

	checkInterval = 2 * time.Second
	checkTimeout  = 5 * time.Second // with less, a busy machine kills the containers of Swarm, whose checks are commands
	checkFailures = 3

	swarmRate     = 20 // requests a second
	swarmPoll     = 100 * time.Millisecond
	swarmDeadline = 3 * time.Minute // of each wait
	idleSettling  = 5 * time.Second // before an idle window
)

// Bounds of the fleet benchmark.
const (
	defaultMaxVoters  = 5 // of an agent
	firstInstancePort = 20_000
	portsPerNode      = 100
	redisOffset       = 5 // from a node's port base
	debugOffset       = 9

	fleetReplicas  = 3
	invitationUses = 1000   // the most there can be: a join that is repeated may take another
	sleepSeconds   = 86_400 // of an instance

	quickPoll        = 100 * time.Millisecond
	slowPoll         = 500 * time.Millisecond // for responses that grow with the fleet
	progressInterval = 10 * time.Second
	restartPause     = 2 * time.Second  // as in the systemd unit
	healPause        = 3 * time.Second  // from the return of a killed leader to the next trial
	idleSettle       = 30 * time.Second // until new instances count as stable
)
