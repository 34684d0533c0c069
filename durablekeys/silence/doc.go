// Package silence decides whether an owner of durable keys hangs. It needs no health check, which a frozen program may
// pass. Each proxy keeps a [Log] of its attempts at an owner, and each node notes its owners' [Calls] to the storage. The
// diagnosis adds them up in a [History], and the leader replaces an owner that hangs. See DESIGN.md.
package silence
