package phrase

// The limits by which the autoscaler's records say what has changed a proposed size, in the order in which they apply.
// Package fsm has those of shards. A limit that can keep a group below its need has a remedy in package shortfall.
const (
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
