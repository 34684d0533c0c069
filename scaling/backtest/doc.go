// Package backtest plays recorded load against a model of a group.
//
// [NewLoad] turns samples into load for each second. [Run] plays it against a
// [Model] whose size a [Scaler] sets: a group's own policies, a model of
// another autoscaler, perfect foresight, or a fixed size. The same input always
// gives the same [Result].
package backtest
