// Package remote holds the calls that nodes make to each other outside of Raft:
// for samples, logs, health checks, ports, traffic and the like.
//
// calls.go declares each call once, with its name, its types and its timeout, and
// call.go encodes, serves and sends it. Each other file has one topic: a type whose
// Serve method responds for this node, and whose other methods ask nodes and combine
// their responses. Nodes of different releases call each other, so names and formats
// never change; TestWireFormat pins them.
package remote
