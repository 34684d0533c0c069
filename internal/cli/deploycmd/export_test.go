package deploycmd

// DescribeSharedPorts is part of the last line of a first deploy.
var DescribeSharedPorts = describeSharedPorts
