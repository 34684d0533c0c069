// Package audit keeps a node's audit trail: who has changed what, one line of JSON for
// each command that somebody asked for. Every node makes the same lines from the log, so
// that nodes can complete and check each other's.
//
//	log ─► fsm ─► AuditRecord ─► Trail ─► data/audit/00000000000000000001.jsonl …
//	                               ▲
//	                               └── lines that this node has missed, from the others
package audit
