// Package luascript runs the Lua scripts of Redis clients within a budget of time and memory.
//
// The interpreter is gopher-lua, which accounts for neither. So a script is rewritten before it is
// compiled, to report what it allocates, and every library function that can loop or allocate is ours.
// The results are compared with those of redis-server in testdata. See DESIGN.md.
package luascript
