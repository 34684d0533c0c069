// Package node wires one Paceline node: the cluster, the leader's loops, the
// agent with its drivers, and the servers. It starts and stops them in order and
// keeps the process registered; several nodes fit in one process.
//
// The configuration is in package config, keys and certificates in package
// credentials, and the calls between nodes in package remote.
package node
