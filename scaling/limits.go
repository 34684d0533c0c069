package scaling

import "time"

// Bounds that nobody needs to tune. Those that an operator may want to change
// are in [Limits], [ReconcilerConfig], [NodeWatcherConfig], [AutoscalerConfig]
// and [StoreLimits].
const (
	// maxReason is the longest sentence that the replicated state takes.
	maxReason = 256
	// maxGenerations of crashes are remembered: more do not lengthen the
	// back-off any further.
	maxGenerations = 10
	// quietAfter is how long after the longest delay a failure is forgotten,
	// when what was launched since has had its grace to become healthy.
	quietAfter = time.Minute
	// trialEveryFast is the time between two trial launches of a group that is
	// held back, and trialEverySlow after maxGenerations of failures.
	trialEveryFast = 10 * time.Second
	trialEverySlow = time.Minute
	// failurePenalty is how long a failed instance counts as one in its
	// place, so that its successors try other nodes.
	failurePenalty = 5 * time.Minute
	// badLaunches is how many launches must fail before their version has failed.
	badLaunches = 3
	// overlapAfter is how long an instance serves before it replaces an old one, where bakes overlap. It is longer than
	// judgeEvery, so that a finding usually has its first requests.
	overlapAfter = 1500 * time.Millisecond
	// minSlowTime is how long a canary is measured before slowness counts against it.
	minSlowTime = 10 * time.Second
	// stopMargin is how much longer than its template says an instance may take to end.
	stopMargin = 2 * time.Minute
	// repairPause is the time after the launch of a replacement that did not help in a mass failure.
	repairPause = time.Minute
	// maxCheckRound is the longest wait for the next check of a group's other instances.
	maxCheckRound = 10 * time.Second
	// reportTime is how long agents may need to send a new leader the reports that waited for one.
	reportTime = 4 * time.Second
	// volumePatience is how long an instance with volumes may time out or flap before it is replaced.
	volumePatience = 5 * time.Minute
	// spreadAfter is how long a node must be back before instances move to it.
	spreadAfter = 10 * time.Minute
	// moveAfter is how long an instance must have run before it is moved.
	moveAfter = 5 * time.Minute
	// A moved instance that fails within moveProbation keeps its group's further moves off its node for failedMovePause.
	moveProbation   = time.Hour
	failedMovePause = 24 * time.Hour
	// defaultLaunchBurst is that of [Limits.LaunchBurst].
	defaultLaunchBurst = 50
	// idsPerCommand bounds one StopInstances or ForgetInstances.
	idsPerCommand = 500
	// parallelProposals lets the cluster commit proposals of different
	// groups together.
	parallelProposals = 16
	// parallelQuestions is how many unhealthy instances are asked at once, and
	// questionMargin what a question may take beyond the check's own timeout.
	parallelQuestions = 64
	questionMargin    = 2 * time.Second
	// The instances of a silent node are probed each probeEvery, parallelProbes at once and for at most maxProbeTimeout.
	// After probeFailures in a row, one no longer responds.
	probeEvery      = time.Second
	parallelProbes  = 32
	maxProbeTimeout = 5 * time.Second
	probeFailures   = 3
	// maxMetrics is the most metrics of a group that a decision may carry.
	maxMetrics = 32
	// warmUp is how long a newly healthy instance is left out of means.
	warmUp = time.Minute
	// A group's start-up time is the median of its last startupsCounted starts, at most
	// maxStartup; before the first one it is defaultStartup.
	startupsCounted = 5
	maxStartup      = time.Hour
	defaultStartup  = time.Minute
	// maxNodesNamed bounds the node names in a placement's reason.
	maxNodesNamed = 3
	// inFluxShare: when a group is at its maximum, at most one in this many
	// of its instances (and at least one) is given up before its replacement
	// exists.
	inFluxShare = 4
)

// Limits bounds what one reconcile pass does. The zero value of each field
// means its default.
type Limits struct {
	// LaunchBurst is the most launches of a group within LaunchWindow. The default, 50, grows to one for each
	// node that the group may use. Any other value is fixed.
	LaunchBurst  int
	LaunchWindow time.Duration
	// BackoffMin is the delay after a first failure; it doubles with each
	// further generation of failures up to BackoffMax.
	BackoffMin time.Duration
	BackoffMax time.Duration
	// KeepEnded is how many ended instances of a group are kept, and
	// KeepEndedFor for how long.
	KeepEnded    int
	KeepEndedFor time.Duration
	// KeepFailedFor is how long the newest KeepEnded failed instances stay in any case, and with them their logs.
	KeepFailedFor time.Duration
	// MaxCommands is the most commands of one pass; the next pass does the
	// rest.
	MaxCommands int
}

// DefaultLimits are the limits of a node that sets none.
func DefaultLimits() Limits { return Limits{}.withDefaults() }

func (l Limits) withDefaults() Limits {
	return Limits{
		LaunchBurst:  orDefault(l.LaunchBurst, defaultLaunchBurst),
		LaunchWindow: orDefault(l.LaunchWindow, time.Second),
		BackoffMin:   orDefault(l.BackoffMin, time.Second),
		BackoffMax:   orDefault(l.BackoffMax, 5*time.Minute),
		KeepEnded:    orDefault(l.KeepEnded, 10),
		KeepEndedFor: orDefault(l.KeepEndedFor, time.Hour),
		MaxCommands:  orDefault(l.MaxCommands, 1000),

		KeepFailedFor: orDefault(l.KeepFailedFor, 24*time.Hour),
	}
}

func orDefault[T int | time.Duration](v, def T) T {
	if v <= 0 {
		return def
	}
	return v
}

// DefaultInterval is the time between two evaluations of a group.
const DefaultInterval = 5 * time.Second
