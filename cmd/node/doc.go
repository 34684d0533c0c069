// Package node wires one Paceline node: the cluster, the leader's loops, the
// agent with its drivers, and the servers. Each feature is a component, which the
// node takes through the phases of its start and stop. Several nodes fit in one process.
//
// The configuration is in package config, keys and certificates in package
// credentials, and the calls between nodes in package remote.
package node
