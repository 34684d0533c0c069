// Package scheduler decides when the work of durable keys runs, at the node that leads their stored shards.
//
//	the store's indexes ─► Agenda ─► Scheduler ─► Kind.Deliver ─► Queue ─► the key's owner
//	                                                                ▲
//	                                             a client's request ┘
//
// The [Scheduler] finds work that is due, and makes a [Job] of it. The [Queue] orders each key's work, and grants the key
// together with a slot at its owner. Nothing here is durable: a new leader finds all that it needs in the store.
package scheduler
