package deploycmd

// DescribeSharedPorts is part of the last line of a first deploy.
var DescribeSharedPorts = describeSharedPorts

// CurlCommand ends the first deploy of a folder.
var CurlCommand = curlCommand
