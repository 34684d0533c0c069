// Package policy decides the size of a group, and says why.
//
// This package is not meant for users. Its exported names are only kept compatible.
//
// [Decide] is a pure function of a [fsm.Basis] and a [fsm.Observation]. The leader, a backtest and
// [Replay] all call it. It writes no sentences: [Describe] and [Explain] do, when somebody reads.
package policy
