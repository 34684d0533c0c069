// Package remote holds the questions that nodes ask each other outside of Raft:
// for samples, logs, health checks, ports, traffic and the like.
//
// Each question is one type. Its constructor makes the client, its Serve method
// registers the handler, and both see the cluster and the local source of the
// response only through small interfaces. Nodes of different releases call each
// other, so names and formats never change; TestWireFormat pins them.
package remote
