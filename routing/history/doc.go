// Package history keeps an hour of a node's traffic in steps of a fixed length, and
// adds up the steps of several nodes.
//
// It is pure: the node reads the counters of its proxy at the end of each step, and
// asks the other nodes.
package history
