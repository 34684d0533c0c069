// Package optional has the optional interface that package affinity asserts and package fsm implements.
package optional

// OutgoingFleet is an affinity.Fleet that knows which instances are about to stop. Its Version covers them.
type OutgoingFleet interface {
	Outgoing() map[string]bool
}
