// Package upgrade replaces the process of a node without closing its listening sockets or its open connections.
//
// A [Process] is a running `paceline agent`: its node, the nodes that it has retired, and a control socket in
// the data directory. [Run] is the command that talks to that socket. DESIGN.md has the steps, and why no two
// processes ever write to the directory.
package upgrade
