package cli

// Printf is how fields are printed.
var Printf = printf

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

// IsUnderWay chooses the first line of `pool why`.
var IsUnderWay = isUnderWay

// ShellSyntaxIn and CommandFields decide on the warning about shell syntax.
var (
	ShellSyntaxIn = shellSyntaxIn
	CommandFields = commandFields
)

// DescribeSharedPorts is part of the last line of a first deploy.
var DescribeSharedPorts = describeSharedPorts
