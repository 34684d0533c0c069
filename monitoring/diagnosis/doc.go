// Package diagnosis decides what is wrong with a cluster. `paceline status`, the web UI, /metrics and
// notifications all show its result, so that they cannot disagree.
//
// [Diagnose] is pure: it reads no clock and does no I/O. A finding is identified by its code and its
// name, and a [Result] has each identity at most once.
//
// To add a rule, write a function that calls report, and add a row to the table in rules.go and to the
// table in docs/reference/monitoring.md. If the rule needs more than the replicated
// state, add a field to [Evidence], and fill it in package nodereport.
package diagnosis
