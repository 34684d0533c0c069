// Package listeners brings what turns publish to the nodes that hold the connections, and ends the listeners that no node holds.
// ADR 136 has the guarantee and its reasons.
//
//	entry                                             leader of the stored shard
//	Client ── opening, frames (package turns) ──────► turn ──► the key's feed, in the store
//	  │                                                 │ wake          ▲ read, then wait for the commit
//	poller ── one poll at a time for each shard ──────► Hub ────────────┘
//	  │ cohorts: the listeners with one cursor           └─ walk: ends the listeners that no call has named
//	Connection (the proxy)
//
// Pollers without news become idle, and one watch for each leader waits for all of them.
//
// Only the entry advances a cursor, and only by a publication that names the cursor before it. So whatever a call loses or
// repeats, no listener sees a gap or a repeat. The hub's memory holds only hints, and progress.
package listeners
