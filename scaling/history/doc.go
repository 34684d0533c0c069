// Package history keeps the load, size, cost and decisions of every group on a node's own disk.
//
// A [Store] records what the replicated state shows, and fills its gaps from other nodes.
// A [Series] is what a reader gets, and what a CSV file holds. A [Forecaster] feeds
// predictive policies from the stored minutes.
package history
