// Package cluster runs Raft.
//
// This package is not meant for users.
// Its exported names are only kept compatible.
package cluster
