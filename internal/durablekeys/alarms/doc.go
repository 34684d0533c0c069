// Package alarms delivers the alarms of durable keys. Each node delivers those of the stored shards that it leads.
//
// The alarms themselves are in the store, in the order of their times. The [Agenda] only remembers where each shard's next
// one is, so a waiting alarm costs no work, and a new leader has nothing to load. The [Deliverer] sleeps until then. What it
// finds is a hint: the write that begins a delivery checks the alarm again, by the leader's clock.
package alarms
