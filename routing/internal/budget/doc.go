// Package budget bounds the file descriptors and the memory that traffic takes from a node, and decides who yields.
//
// Each connection and each HTTP/2 stream has a [Claim]. Claims only add to two counters, until these pass the threshold:
//
//	0 ────────── everybody is admitted ──────────┤ 7/8 ── those with the most are refused ──┤ limit: they are cut off
//	                                             └ idle connections are closed
//
// The last eighth lets others connect and name their service without displacing anybody, so that a crowd
// that keeps reconnecting does not replace its own members all the time.
//
// Nothing is counted by owner. Who has the most follows from a census of all claims, which is taken only above the threshold.
package budget
