// Package insync decides the next step of a shard's leader: which store joins the in-sync set, leaves it, or takes over.
//
// [Decide] is a pure function, with no clock, lock or network. Package store gathers a [Shard], and carries out the
// [Decision] before it releases the shard's lock. The state machine checks every change again, so it refuses one that
// is outdated or that would leave too few replicas.
//
// To change a priority, move or edit its case in Decide, and add a row to TestDecide. TestRules removes each priority in
// turn, and expects that table to fail.
package insync
