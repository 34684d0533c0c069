package cli

import "io"

// TerminalText is how an instance's output reaches a terminal.
func TerminalText(to io.Writer) io.Writer { return &terminalText{to: to} }

// CurrentEndpoints and IsPinned decide how a login is refreshed.
var (
	CurrentEndpoints = currentEndpoints
	IsPinned         = isPinned
)

// CompareMeasurements is the line of figures of a canary or a watch.
var CompareMeasurements = compareMeasurements

// StateWithConditions is the STATE column of the node table.
var StateWithConditions = stateWithConditions

// UsageText and EmptyShardsNote are lines of `keyspace status` and `keyspace recover`.
var (
	UsageText       = usageText
	EmptyShardsNote = emptyShardsNote
)
