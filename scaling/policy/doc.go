// Package policy decides the size of a group, and says why.
//
// [Decide] is a pure function of a [fsm.Basis] and a [fsm.Observation]. The leader, a backtest and
// [Replay] all call it. It writes no sentences: [Describe] and [Explain] do, when somebody reads.
package policy
