// Package forecast gives an upper bound on the load of the next minutes.
//
// A [Model] tries a few simple predictors on the past week, takes the one that
// did best, and adds the margin that its own errors call for. The bound depends
// on the minutes within [Span] alone, so a new leader that rebuilds a model
// gets exactly the bound that the old leader had.
package forecast
