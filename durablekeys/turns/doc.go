// Package turns makes each request, message and alarm of a durable key take effect exactly once. ADR 129 has the design.
//
//	at the node that a client asks      at the leader of the key's stored shard
//	Client ── CallLeader ─────────────► Runner ── TurnSender ──► the program
//	                                      ▲  └─── Store.Apply
//	at the leader of the sender's shard   │
//	Runner ── CallLeader ─────────────────┘
//
// Package scheduler decides when work runs. The stored format is in package entries, and the JSON in package turnjson.
package turns
