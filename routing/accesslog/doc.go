// Package accesslog keeps the requests that this node's proxy has received, for each service, on the node's disk.
//
// A request only appends a line to a buffer. Once a second the buffers are appended to files, without a sync. Rate, size
// and age are bounded, so that no crowd can fill the disk or slow down Raft's writes; DESIGN.md has the rules.
package accesslog
