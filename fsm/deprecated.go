package fsm

import (
	"fmt"

	"github.com/pacelinehq/paceline/fsm/affinity"
)

// WindowSamples is the number of samples that a [Window] keeps.
//
// Deprecated: From [LevelAutoscaling] on, [Memory] takes the place of windows.
const WindowSamples = windowSamples

// The limits of sessions.
//
// Deprecated: Use the constants of package [affinity].
const (
	MaxSessionDataBytes    = affinity.MaxSessionDataBytes
	MaxSessionDataEntries  = affinity.MaxSessionDataEntries
	MaxSessionDataExpiries = affinity.MaxSessionDataExpiries
	MaxSessionDataTotal    = affinity.MaxSessionDataTotal
	MaxSessionKeys         = affinity.MaxKeys
	MaxSessionMoves        = affinity.MaxMoves
	MaxSessionScan         = affinity.MaxScan
	MaxSessions            = affinity.MaxSessions
)

// ErrUnknownSession says that the cluster does not know a session.
//
// Deprecated: Use [affinity.ErrUnknownSession].
var ErrUnknownSession = affinity.ErrUnknownSession

// Assignment is where one session lives.
//
// Deprecated: Use [affinity.Assignment].
type Assignment = affinity.Assignment

// CookieKey is one generation of the key that seals session cookies.
//
// Deprecated: Use [affinity.CookieKey].
type CookieKey = affinity.CookieKey

// SessionData is the data of a shared session.
//
// Deprecated: Use [affinity.SessionData].
type SessionData = affinity.SessionData

// SessionDataEnd indexes session data by its expiry.
//
// Deprecated: Use [affinity.SessionDataEnd].
type SessionDataEnd = affinity.SessionDataEnd

// SessionScan is the progress of a scan of a group's sessions.
//
// Deprecated: Use [affinity.Scan].
type SessionScan = affinity.Scan

// SessionSecret is a secret key that is never printed.
//
// Deprecated: Use [affinity.SessionSecret].
type SessionSecret = affinity.SessionSecret

// SessionStats says how many sessions a group has, and where.
//
// Deprecated: Use [affinity.SessionStats].
type SessionStats = affinity.SessionStats

// SessionTotals counts what was done with a group's sessions.
//
// Deprecated: Use [affinity.SessionTotals].
type SessionTotals = affinity.SessionTotals

// SessionUsage is how much of its quota a group uses.
//
// Deprecated: Use [affinity.SessionUsage].
type SessionUsage = affinity.SessionUsage

// SessionView is a sticky session as readers see it.
//
// Deprecated: Use [affinity.SessionView].
type SessionView = affinity.SessionView

// SlotNumbers counts the slots that were made.
//
// Deprecated: Use [affinity.SlotNumbers].
type SlotNumbers = affinity.SlotNumbers

// SlotStats is one incarnation of an instance and its sessions.
//
// Deprecated: Use [affinity.SlotStats].
type SlotStats = affinity.SlotStats

// WantedPlace is where a session was placed without a quorum.
//
// Deprecated: Use [affinity.WantedPlace].
type WantedPlace = affinity.WantedPlace

// CheckSessionID refuses a text that cannot name a session.
//
// Deprecated: Use [affinity.CheckSessionID].
func CheckSessionID(id string) error { return affinity.CheckSessionID(id) }

// SessionKey returns the key of a session in the replicated state.
//
// Deprecated: Use [affinity.KeyOf].
func SessionKey(id string) [16]byte { return affinity.KeyOf(id) }

// CookieKeys returns the keys that seal session cookies, newest first.
//
// Deprecated: Use s.Sessions.CookieKeys.
func (s *State) CookieKeys() []affinity.CookieKey { return s.Sessions.CookieKeys() }

// NextCookieKey returns the id that the next rotation of these keys must have.
//
// Deprecated: Use s.Sessions.NextCookieKey.
func (s *State) NextCookieKey() uint8 { return s.Sessions.NextCookieKey() }

// ResolveSlot returns the incarnation of an instance that a slot of a group stands for.
//
// Deprecated: Use the Slots of [State.SessionStats].
func (s *State) ResolveSlot(group string, slot uint32) (instance string, incarnation int, ok bool) {
	for _, have := range s.SessionStats(group).Slots {
		if have.Slot == slot {
			return have.Instance, have.Incarnation, true
		}
	}
	return "", 0, false
}

// OfCluster returns a copy of the state with another cluster's id.
//
// Deprecated: A restore keeps the cluster's identity by itself.
func (s *State) OfCluster(id string) *State {
	tx := &Tx{State: s.fork()}
	have, exists := tx.Clusters.Get(clusterKey)
	if exists && have.ID != id {
		tx.edit(&tx.State.Clusters, have, func(row *ClusterInfo) { row.ID = id })
	}
	return tx.State
}

// The commands below are types of their own, because a [Command] needs another Apply than
// an [affinity.Command]. Each has the name and the encoding of the one that it stands for,
// so the log cannot tell them apart, and they need no rows in the command table.

// AssignSessions gives each session that has none an instance.
//
// Deprecated: Use [OnSessions] with [affinity.AssignSessions].
type AssignSessions affinity.AssignSessions

// Name implements [Command].
func (c AssignSessions) Name() string { return affinity.AssignSessions(c).Name() }

// Apply implements [Command].
func (c AssignSessions) Apply(tx *Tx) (any, error) {
	return OnSessions(affinity.AssignSessions(c)).Apply(tx)
}

// TouchSessions records that sessions were used.
//
// Deprecated: Use [OnSessions] with [affinity.TouchSessions].
type TouchSessions affinity.TouchSessions

// Name implements [Command].
func (c TouchSessions) Name() string { return affinity.TouchSessions(c).Name() }

// Apply implements [Command].
func (c TouchSessions) Apply(tx *Tx) (any, error) {
	return OnSessions(affinity.TouchSessions(c)).Apply(tx)
}

// RehomeSessions moves sessions whose instance has ended.
//
// Deprecated: Use [OnSessions] with [affinity.RehomeSessions].
type RehomeSessions affinity.RehomeSessions

// Name implements [Command].
func (c RehomeSessions) Name() string { return affinity.RehomeSessions(c).Name() }

// Apply implements [Command].
func (c RehomeSessions) Apply(tx *Tx) (any, error) {
	return OnSessions(affinity.RehomeSessions(c)).Apply(tx)
}

// ExpireSessions removes sessions that were not used for their time to live.
//
// Deprecated: Use [OnSessions] with [affinity.ExpireSessions].
type ExpireSessions affinity.ExpireSessions

// Name implements [Command].
func (c ExpireSessions) Name() string { return affinity.ExpireSessions(c).Name() }

// Apply implements [Command].
func (c ExpireSessions) Apply(tx *Tx) (any, error) {
	return OnSessions(affinity.ExpireSessions(c)).Apply(tx)
}

// DeleteSessions removes sessions.
//
// Deprecated: Use [OnSessions] with [affinity.DeleteSessions].
type DeleteSessions affinity.DeleteSessions

// Name implements [Command].
func (c DeleteSessions) Name() string { return affinity.DeleteSessions(c).Name() }

// Apply implements [Command].
func (c DeleteSessions) Apply(tx *Tx) (any, error) {
	return OnSessions(affinity.DeleteSessions(c)).Apply(tx)
}

// PutSessionData creates or replaces the data of a session.
//
// Deprecated: Use [OnSessions] with [affinity.PutSessionData].
type PutSessionData affinity.PutSessionData

// Name implements [Command].
func (c PutSessionData) Name() string { return affinity.PutSessionData(c).Name() }

// Apply implements [Command].
func (c PutSessionData) Apply(tx *Tx) (any, error) {
	return OnSessions(affinity.PutSessionData(c)).Apply(tx)
}

// Validate checks what can be checked without the state.
func (c *PutSessionData) Validate() error { return (*affinity.PutSessionData)(c).Validate() }

// DeleteSessionData removes the data of a session.
//
// Deprecated: Use [OnSessions] with [affinity.DeleteSessionData].
type DeleteSessionData affinity.DeleteSessionData

// Name implements [Command].
func (c DeleteSessionData) Name() string { return affinity.DeleteSessionData(c).Name() }

// Apply implements [Command].
func (c DeleteSessionData) Apply(tx *Tx) (any, error) {
	return OnSessions(affinity.DeleteSessionData(c)).Apply(tx)
}

// ExpireSessionData removes session data that has expired.
//
// Deprecated: Use [OnSessions] with [affinity.ExpireSessionData].
type ExpireSessionData affinity.ExpireSessionData

// Name implements [Command].
func (c ExpireSessionData) Name() string { return affinity.ExpireSessionData(c).Name() }

// Apply implements [Command].
func (c ExpireSessionData) Apply(tx *Tx) (any, error) {
	return OnSessions(affinity.ExpireSessionData(c)).Apply(tx)
}

// RotateSessionKeys makes a new key the one that seals cookies.
//
// Deprecated: Use [OnSessions] with [affinity.RotateSessionKeys].
type RotateSessionKeys affinity.RotateSessionKeys

// Name implements [Command].
func (c RotateSessionKeys) Name() string { return affinity.RotateSessionKeys(c).Name() }

// Apply implements [Command].
func (c RotateSessionKeys) Apply(tx *Tx) (any, error) {
	return OnSessions(affinity.RotateSessionKeys(c)).Apply(tx)
}

// Format implements [fmt.Formatter]; it hides the secret.
func (c RotateSessionKeys) Format(f fmt.State, verb rune) {
	affinity.RotateSessionKeys(c).Format(f, verb)
}
