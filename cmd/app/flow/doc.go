// Package flow takes a test's requests through the handlers of several keys and groups, without a cluster.
//
// It is the node's own [turns.Runner], with a store in memory, a clock that the test moves, and no scheduler: after each
// request it delivers all due work, one piece at a time. The handlers run in the test's process, which writes a line of JSON
// for each step, and reads one:
//
//	test                                         paceline flow
//	{"key": …, "method": …} or {"wait": 60}  ─►
//	                                         ◄─  {"group": …, "turn": …}      for each run of a turn
//	the handler's reply                      ─►
//	                                         ◄─  {"response": …} or {"error": …}
//
// The starters have that loop, and users keep their copies. So add fields, and never rename or remove one.
package flow
