package phrase

// The limits by which the autoscaler's records say what has changed a proposed size, in the order in which they apply.
// Package fsm has two more for shards. A limit that can keep a group below its need has a remedy in package shortfall.
const (
	LimitFrozen    = "frozenShards"
	LimitSessions  = "stickySessions"
	LimitPeriod    = "endedPeriod"
	LimitCapacity  = "learnedCapacity"
	LimitOverload  = "overload"
	LimitTrial     = "trial"
	LimitData      = "missingData"
	LimitHistory   = "history"
	LimitBreach    = "breach"
	LimitWindow    = "window"
	LimitCooldown  = "cooldown"
	LimitRate      = "rate"
	LimitZero      = "zeroMetric"
	LimitUndo      = "trialUndone"
	LimitConnected = "connections"
	LimitCeiling   = "ceiling"
	LimitFloor     = "floor"
	LimitCost      = "maxHourlyCost"
	LimitMax       = "maxSize"
	LimitMin       = "minSize"
	LimitWoken     = "wokenAt"
	LimitSuspended = "suspension"
)

// StickyLoadRemedy is the advice for a group that [LimitSessions] holds.
const StickyLoadRemedy = "give the instances more CPU or workers, or use --sessions shared if any instance can serve a session"

// UnfreezeRemedy is the advice for a group that [LimitFrozen] holds.
func UnfreezeRemedy(keyspace string) string {
	return "let the shards move: paceline keyspace update " + keyspace + " --frozen=false"
}
