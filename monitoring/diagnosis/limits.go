package diagnosis

import "time"

// The thresholds must let a fault be named within 30 s of its start, and be gone 2 minutes after its end.
const (
	silentAfter    = 3 * time.Second  // a busy machine explains no longer silence of a member
	staleAfter     = 5 * time.Second  // the age from which a node's state is reported as stale
	usualLaunch    = 10 * time.Second // a group may be short of instances for so long
	newKeyspace    = 10 * time.Second // a new keyspace has so long to place its shards
	usualWakeUp    = 30 * time.Second // a group that a request has woken has so long to place them
	usualCopy      = 15 * time.Second // a shard may be short of replicas for so long while it is copied
	usualRemoval   = 5 * time.Second  // a node that leaves is in the state for so long after Raft has dropped it
	blindFor       = 2 * time.Minute  // a policy may lack its metric for so long
	stoppedFor     = 30 * time.Second // or for so long, if its source has broken its rhythm
	usualPeak      = 45 * time.Second // a limit may keep a group below its need for so long
	quarantineTold = 24 * time.Hour   // a command that panicked is reported for so long
	watchTold      = time.Hour        // a watch that rolled back or reported is named for so long
	unfitTold      = time.Hour        // and a node on which a group's program could not start

	usualStartOrder = 2 * time.Minute  // a new group may wait for a migration or another group for so long
	usualProtection = 30 * time.Second // a rollout may wait for a protected instance for so long

	usualHandover      = 5 * time.Second  // two members of a set may pass their traffic check for so long
	usualElection      = 25 * time.Second // a set may lack a serving member for so long
	usualFirstElection = 2 * time.Minute  // and one that has never had any for so long
	usualWarmUp        = 25 * time.Second // a group that has served may fail its traffic check for so long, unless requests wait

	usualReshard = 15 * time.Minute // a reshard may copy for so long
	abortTold    = time.Hour        // a reshard that the cluster aborted is reported for so long

	usualDrain    = 15 * time.Minute // a pool may drain a node for so long
	usualDeletion = 10 * time.Minute // a pool may take so long to delete a machine

	loopWindow    = 5 * time.Minute  // failures within this time count towards a loop
	loopEndsAfter = 90 * time.Second // crashes and elections are reported for so long after the last one
	sameFailure   = 5 * time.Second  // instances that fail within this time fail together
	crashesInLoop = 3
	killsInLoop   = 2

	keysInOutage = 3 // the tasks of fewer keys may fail for reasons of their own

	electionWindow = 10 * time.Minute
	usualElections = 3

	maxExplained = 10 // groups that a plan is made for
	maxHosts     = 10 // findings of one rule that name a host
	maxNames     = 3  // names in one message
)

// The thresholds of faults that come and go. These take up to a minute to be named, because one occurrence proves nothing.
var (
	frequentCrashes    = frequency{count: 3, window: 10 * time.Minute, endsAfter: loopEndsAfter}
	frequentDropouts   = frequency{count: 3, window: 5 * time.Minute, endsAfter: loopEndsAfter}
	frequentClaims     = frequency{count: 4, window: 5 * time.Minute, endsAfter: loopEndsAfter}
	frequentSlowWrites = frequency{count: 5, window: 45 * time.Second, endsAfter: reliefAfter} // of about nine probes
	lastingWithoutUDP  = frequency{count: 6, window: time.Minute, endsAfter: reliefAfter}      // steps in a row
)

const (
	slowWrite      = time.Second // a probe of the disk that takes so long is slow
	comparedWrites = 5           // probes in a row by which a disk is compared with those of other nodes
	maxOccurrences = 20          // times that a Recurrence keeps
)

// The thresholds of causes.
const (
	detectionLag  = time.Minute      // a cause may be dated so much later than its effect
	reconnectTime = 15 * time.Second // clients may fail for so long after their dependency is back
	nodeShare     = 0.8              // of a group's errors must be at one node for that node to be their cause
	overdueReport = 2 * Step         // a node whose report is so old has missed a round
)

// The thresholds of machines and tokens.
const (
	busyShare       = 0.9 // of a machine's cores or memory, or of Docker's disk, are in use
	descriptorShare = 0.8
	ampleDisk       = 10 << 30         // bytes; so much free space is never low
	reliefAfter     = 30 * time.Second // a reported pressure ends when it has been absent for so long

	tokenNotice = 7 * 24 * time.Hour // a token is reported for so long before it expires, or for the last quarter of its life
	expiryTold  = 24 * time.Hour     // and for so long afterwards
	briefToken  = 24 * time.Hour     // a token that is valid for no longer is meant to expire
)

// The thresholds of traffic. A step is the time of one [Sample].
const (
	// Step is the time between two samples, and between two calls of [History.Observe].
	Step = 5 * time.Second
	// Window is how far back the rules look at samples.
	Window = time.Minute

	recentWindow = 30 * time.Second // failed or waiting requests are reported for so long after the last ones
	reportMaxAge = 15 * time.Second // an older report is missing

	failingSteps = 3    // steps with errors that are a problem; a single burst touches two at most
	groupShare   = 0.01 // of a group's requests must fail
	partShare    = 0.2  // or of those at one node or to one instance, where chance plays a larger part
	outageShare  = 0.5  // with this share and outageErrors, two steps are enough
	outageErrors = 5

	waitingSteps = 4 // steps within recentWindow that end with a queue
	minWaiting   = 5 // requests in a queue
)

// The thresholds of comparisons, beside those of package slowness.
const (
	minTimed      = 15                     // successes from which a time is judged
	batchSteps    = 3                      // the fewest steps that enter the past together
	pastSteps     = 240                    // the past mostly reaches back 20 minutes
	longestFreeze = 24 * time.Hour         // then what has lasted counts as usual
	acrossZones   = 300 * time.Millisecond // distance alone may explain a shorter time
	justBefore    = 2 * time.Minute        // a change may precede its effect by so much
	moreLoad      = 1.25                   // times the usual requests may explain slowness
	fullLoad      = 1.05                   // and so many a queue, because full instances complete no more
)
