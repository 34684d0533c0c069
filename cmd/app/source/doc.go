// Package source runs programs from their source for `paceline dev PATH`, and restarts one at each save.
//
//	proxy ─► relay (a group's one instance) ─► child 1, child 2, … or a debugger's port
//
// Only the files in PATH decide what runs; the cluster never learns the command. See DESIGN.md and ADR 133.
package source
