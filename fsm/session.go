package fsm

import (
	"errors"
	"time"
	"unicode/utf8"

	"github.com/pacelinehq/paceline/fsm/affinity"
)

// maxSessionID bounds the text by which a client names its session.
const maxSessionID = 256

// CheckSessionID refuses a text that cannot name a session.
func CheckSessionID(id string) error {
	if id == "" || len(id) > maxSessionID || !utf8.ValidString(id) {
		return Errorf(Invalid, "session", "", "has an id of %d bytes, which is not UTF-8 text of 1 to %d bytes", len(id), maxSessionID)
	}
	return nil
}

// AssignSessions gives each session that has none an instance, the least
// loaded, and says where the others are. A session whose instance has ended
// gets another one. Whoever asks for the same session gets the same answer, so
// that two nodes never send it to two instances.
type AssignSessions struct {
	Group string `json:"group"`
	// Keys are 16 bytes a session; see [affinity.KeyOf].
	Keys []byte `json:"keys"`
	// Wanted says where sessions are already that were placed while the
	// cluster could not agree.
	Wanted []affinity.WantedPlace `json:"wanted,omitempty"`
}

// Name implements [Command].
func (AssignSessions) Name() string { return "AssignSessions" }

// Apply implements [Command]; its value is a []affinity.Assignment, one for each key.
func (c AssignSessions) Apply(tx *Tx) (any, error) {
	if _, err := tx.groupWith(c.Group, StickyTable); err != nil {
		return nil, err
	}
	return tx.editSessions(c.Group, func(d *affinity.Draft) (any, error) { return d.Assign(c.Keys, c.Wanted, tx.Meta.Time) })
}

// TouchSessions records that sessions were used. Those that are not there are
// left out.
type TouchSessions struct {
	Group string `json:"group"`
	// Keys are 16 bytes a session; see [affinity.KeyOf].
	Keys []byte `json:"keys"`
}

// Name implements [Command].
func (TouchSessions) Name() string { return "TouchSessions" }

// Apply implements [Command]; its value is the number of keys that were there.
func (c TouchSessions) Apply(tx *Tx) (any, error) {
	if _, err := tx.groupWith(c.Group, StickyTable); err != nil {
		return nil, err
	}
	return tx.editSessions(c.Group, func(d *affinity.Draft) (any, error) { return d.Touch(c.Keys, tx.Meta.Time) })
}

// RehomeSessions moves sessions whose instance has ended to the least loaded
// ones. It does a bounded part of the work; sessions of living instances stay
// where they are.
type RehomeSessions struct {
	Group string `json:"group"`
	// From is where the scan begins: the Next of the command before, or empty.
	From []byte `json:"from,omitempty"`
	// Limit bounds the sessions that are looked at; [affinity.MaxScan] when 0.
	Limit int `json:"limit,omitempty"`
}

// Name implements [Command].
func (RehomeSessions) Name() string { return "RehomeSessions" }

// Apply implements [Command]; its value is an [affinity.Scan].
func (c RehomeSessions) Apply(tx *Tx) (any, error) {
	if _, err := tx.groupWith(c.Group, StickyTable); err != nil {
		return nil, err
	}
	return tx.editSessions(c.Group, func(d *affinity.Draft) (any, error) { return d.Rehome(c.From, c.Limit) })
}

// ExpireSessions removes sessions that were not used for the time to live of
// the group's service. It does a bounded part of the work. A group whose
// service is no longer sticky loses its sessions in this way.
type ExpireSessions struct {
	Group string `json:"group"`
	// From is where the scan begins: the Next of the command before, or empty.
	From []byte `json:"from,omitempty"`
	// Limit bounds the sessions that are looked at; [affinity.MaxScan] when 0.
	Limit int `json:"limit,omitempty"`
}

// Name implements [Command].
func (ExpireSessions) Name() string { return "ExpireSessions" }

// Apply implements [Command]; its value is an [affinity.Scan].
func (c ExpireSessions) Apply(tx *Tx) (any, error) {
	g, err := tx.Groups.Lookup(c.Group)
	if err != nil {
		return nil, err
	}
	unusedSince := tx.Meta.Time.Add(-g.sessionTTL())
	return tx.editSessions(c.Group, func(d *affinity.Draft) (any, error) { return d.Expire(c.From, c.Limit, unusedSince) })
}

// sessionTTL is how long an unused session is remembered.
func (g *Group) sessionTTL() time.Duration {
	var s Service
	if g.Service != nil {
		s = *g.Service
	}
	return s.WithDefaults().Stickiness.TTL.Std()
}

// DeleteSessions removes sessions. Those that are not there are left out; it is an
// error when that leaves none.
type DeleteSessions struct {
	Group string `json:"group"`
	// Keys are 16 bytes a session; see [affinity.KeyOf].
	Keys []byte `json:"keys"`
}

// Name implements [Command].
func (DeleteSessions) Name() string { return "DeleteSessions" }

// Apply implements [Command]; its value is the number of sessions removed.
func (c DeleteSessions) Apply(tx *Tx) (any, error) {
	if _, err := tx.Groups.Lookup(c.Group); err != nil {
		return nil, err
	}
	n, err := tx.editSessions(c.Group, func(d *affinity.Draft) (any, error) { return d.Delete(c.Keys) })
	if n == 0 {
		return nil, ErrUnknownSession
	}
	return n, err
}

// ErrUnknownSession says that the cluster does not know a session. Its id is no part
// of the error, because it may let a client in.
var ErrUnknownSession error = Errorf(NotFound, "session", "", "does not exist").WithHint("POST …/route places it")

// editSessions applies a change to the sessions of a group. The draft's token is greater
// than every revision at which sessions were written, and writing them raises the revision.
func (tx *Tx) editSessions(group string, change func(*affinity.Draft) (any, error)) (any, error) {
	d := tx.Sessions.of(group).Edit(tx.State.revision+1, &sessionFleet{tx, group, tx.TrafficSplit(group)})
	value, err := change(d)
	if e, refused := errors.AsType[*affinity.Error](err); refused {
		kinds := [...]Kind{affinity.Invalid: Invalid, affinity.Exhausted: Exhausted, affinity.Unavailable: Unavailable}
		return nil, &Error{Kind: kinds[e.Kind], Noun: "group", Key: group, Message: e.Message, Hint: e.Hint}
	}
	if set := d.Finish(); set != nil {
		tx.State.Sessions.write(tx, set)
	}
	return value, err
}

// dropSessions removes all that a group's sessions have left.
func (tx *Tx) dropSessions(group string) {
	tx.State.Sessions.del(tx, group)
	delPrefix(tx, &tx.State.SessionData, group+"/")
	delPrefix(tx, &tx.State.SessionDataEnds, group+"/")
	del(tx, &tx.State.SessionUsages, group)
}

// groupWith returns a group whose service has a strategy.
func (tx *Tx) groupWith(group, strategy string) (*Group, error) {
	g, err := tx.Groups.Lookup(group)
	if err != nil {
		return nil, err
	}
	if g.Service == nil || g.Service.Stickiness.Strategy != strategy {
		return nil, Errorf(Conflict, "group", group, "has no service whose sessions are %s", strategy).
			WithHint("set service.stickiness.strategy of the group to %q", strategy)
	}
	return g, nil
}
