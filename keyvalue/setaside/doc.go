// Package setaside keeps the replicas that a node's store has set aside, judges whether they prove a loss of keys, and lets
// any node list, compare, acknowledge and delete those of all nodes. See ADR 131.
package setaside
