// Package instancelog stores the output of process instances.
//
// An instance writes to a FIFO in its directory. One log writer process per
// node, which outlives the node, moves the bytes into a rotated [Log] and
// records when they came:
//
//	instance ──► output (FIFO) ──► writer ──► log, log.1, …   the text
//	                                     └──► log.times       offsets and times
//
// The writer keeps no state that matters: each step locks the log, reads its
// state from the files, and moves bytes inside the kernel. So it can be killed
// at any moment, and a second writer or the node can work beside it.
//
// See DESIGN.md beside this file for the invariants and the rejected ideas.
package instancelog
