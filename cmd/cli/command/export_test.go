package command

// CurrentEndpoints and IsPinned decide how a login is refreshed.
var (
	CurrentEndpoints = currentEndpoints
	IsPinned         = isPinned
)

// DescribeCluster is what a command says of its cluster.
var DescribeCluster = describeCluster
