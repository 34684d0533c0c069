// Package artifact keeps uploaded programs on the disks of nodes: it checks and unpacks
// them, copies them between nodes, replaces lost copies, and removes unused ones.
package artifact
