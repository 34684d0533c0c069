package job

import "time"

// Every limit of jobs.
const (
	// MaxParallel is how many tasks of a job the instances get at a time; each holds a place on a connection between nodes.
	MaxParallel   = 32
	usualParallel = 8
	// MaxTop is how many values a list of the greatest has.
	MaxTop   = 1000
	usualTop = 10
	// MaxTimeout is how long a job may take.
	MaxTimeout   = time.Hour
	usualTimeout = 10 * time.Minute
	// maxJobs is how many jobs one node looks after at a time.
	maxJobs = 4

	maxGroups    = 10_000   // of a result, or values in all of those that top has
	maxGroupName = 1 << 10  // bytes
	maxCollected = 16 << 20 // bytes of what instances have answered, together
	maxTask      = 1 << 20  // bytes of one task, unless a single value has more
	maxAnswer    = 4 << 20  // bytes of an instance's answer, and of all those for one shard, which go to another node at once
	maxBlame     = 200      // bytes of an instance's error that are told

	frozenAtOnce = 64                     // shards that a node holds on to at a time
	answerWithin = 500 * time.Millisecond // a node answers with what it has after that, and is asked for the rest
	tellEvery    = 250 * time.Millisecond // how far a job is
	probeEvery   = time.Second            // of a node that is computing
	lostAfter    = 3                      // probes without an answer
	stopWithin   = 300 * time.Millisecond // a node hears within that that its part is not needed any more
	// stalledAfter is how long a job waits for shards that nobody serves, and a task for an instance that answers.
	stalledAfter = 15 * time.Second

	maxFailures   = 4                      // of one task at instances that do answer
	failurePause  = 100 * time.Millisecond // before an instance gets a task again that it has failed
	dialWithin    = 2 * time.Second
	minPatience   = time.Second      // with an instance, before another one gets its task, too
	usualPatience = 10 * time.Second // while no task has ended yet
	patienceRate  = 4                // how many times the median
	samples       = 100              // tasks that the median is of
)
