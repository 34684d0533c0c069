package affinity

import (
	"fmt"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm/internal/table"
	"github.com/pacelinehq/paceline/fsm/types"
)

// Limits of the data that services with sticky or shared sessions keep.
const (
	// MaxSessionDataBytes is the most data of one session.
	MaxSessionDataBytes = 4 << 10
	// MaxSessionDataEntries and MaxSessionDataTotal are a group's quota.
	MaxSessionDataEntries = 10_000
	MaxSessionDataTotal   = 32 << 20
	// MaxSessionDataExpiries is the most entries that one command expires.
	MaxSessionDataExpiries = 256

	maxContentType  = 128
	maxSessionTTL   = 30 * 24 * time.Hour
	sessionDataNoun = "session data"
)

// SessionData is what a service with sticky or shared sessions keeps for one session, so
// that any of its instances can serve the session.
type SessionData struct {
	Group       string    `json:"group"`
	Session     string    `json:"session"`
	Data        []byte    `json:"data"`
	ContentType string    `json:"contentType,omitempty"`
	ExpiresAt   time.Time `json:"expiresAt"`
	UpdatedAt   time.Time `json:"updatedAt"`
	Revision    uint64    `json:"revision"`
	// Renews is true if using the session postpones ExpiresAt: the data was written without a TTL of its own.
	Renews bool `json:"renews,omitempty"`
}

func (d *SessionData) key() string { return d.Group + "/" + d.Session }

// Expired reports whether the data no longer counts at a time.
func (d *SessionData) Expired(now time.Time) bool { return !d.ExpiresAt.After(now) }

// NeedsRenewal reports whether a use of the session at a time is to be recorded with [RenewSessions]: at most half
// of the service's ttl is left, or the ttl has been shortened.
func (d *SessionData) NeedsRenewal(now time.Time, ttl time.Duration) bool {
	left := d.ExpiresAt.Sub(now)
	isOutsideTTL := left <= ttl/2 || left > ttl+ttl/2 // the margin is for a clock that is behind the log's
	return d.Renews && !d.Expired(now) && isOutsideTTL
}

// SessionDataEnd is the index of session data by its end, so that what has
// expired is found without a look at the rest.
type SessionDataEnd struct {
	Group   string    `json:"group"`
	Session string    `json:"session"`
	At      time.Time `json:"at"`
}

func (d *SessionData) end() *SessionDataEnd { return &SessionDataEnd{d.Group, d.Session, d.ExpiresAt} }

func (e *SessionDataEnd) key() string {
	return fmt.Sprintf("%s/%020d/%s", e.Group, max(e.At.UnixNano(), 0), e.Session)
}

// SessionUsage is how much of its quota a group uses.
type SessionUsage struct {
	Group   string `json:"group"`
	Entries int    `json:"entries"`
	Bytes   int    `json:"bytes"`
}

// add counts data in the usage, or with n = -1 takes it out.
func (u *SessionUsage) add(d *SessionData, n int) {
	u.Entries, u.Bytes = u.Entries+n, u.Bytes+n*(len(d.Session)+len(d.Data)+len(d.ContentType))
}

// PutSessionData creates or replaces the data of a session. Data that has
// expired counts as absent, whether it was removed already or not.
type PutSessionData struct {
	Group       string `json:"group"`
	Session     string `json:"session"`
	Data        []byte `json:"data"`
	ContentType string `json:"contentType,omitempty"`
	// TTL is how long the data is kept. When it is 0, the data lasts as long as its session is used.
	TTL        types.Duration `json:"ttl,omitzero"`
	IfRevision *uint64        `json:"ifRevision,omitempty"`
}

// Name implements [Command].
func (PutSessionData) Name() string { return "PutSessionData" }

// Validate returns every problem of the command as one error.
func (c *PutSessionData) Validate() error {
	if err := CheckSessionID(c.Session); err != nil {
		return err
	}
	if len(c.Data) > MaxSessionDataBytes {
		return types.Errorf(types.TooLarge, sessionDataNoun, "", "has %d bytes, at most %d are allowed", len(c.Data), MaxSessionDataBytes).
			WithHint("keep large data elsewhere and its address in the session")
	}
	var fields []types.FieldError
	if len(c.ContentType) > maxContentType || strings.ContainsFunc(c.ContentType, func(r rune) bool { return r < ' ' || r > '~' }) {
		fields = append(fields, types.FieldError{Field: "contentType", Message: fmt.Sprintf("must be at most %d printable ASCII characters", maxContentType)})
	}
	if c.TTL != 0 && (c.TTL.Std() < time.Second || c.TTL.Std() > maxSessionTTL) {
		fields = append(fields, types.FieldError{Field: "ttl", Message: fmt.Sprintf("must be 0 (that of the service's sessions) or between 1s and %s", maxSessionTTL)})
	}
	return types.NotValid(sessionDataNoun, "", fields)
}

// Apply implements [Command]; its value is the [*SessionData]. The session's
// id is no part of an error, because it may let a client in.
func (c PutSessionData) Apply(tx *Tx) (any, error) {
	ttl, err := tx.dataTTL(c.Group)
	if err != nil {
		return nil, err
	}
	if err := c.Validate(); err != nil {
		return nil, err
	}
	old, had := tx.Data.Get(c.Group + "/" + c.Session)
	var have uint64
	if had && !old.Expired(tx.Now) {
		have = old.Revision
	}
	if err := tx.Cluster.CheckRevision(sessionDataNoun, "", c.IfRevision, have); err != nil {
		return nil, err
	}
	d := &SessionData{
		Group: c.Group, Session: c.Session, Data: c.Data, ContentType: c.ContentType,
		ExpiresAt: tx.Now.Add(c.TTL.Or(ttl).Std()), UpdatedAt: tx.Now, Renews: tx.IsLasting && c.TTL == 0,
	}
	usage := tx.sessionUsage(c.Group)
	usage.add(d, 1)
	if had {
		usage.add(old, -1)
	}
	if usage.Entries > MaxSessionDataEntries || usage.Bytes > MaxSessionDataTotal {
		return nil, types.Errorf(types.Exhausted, "group", c.Group, "would have %d entries of session data with %d bytes, at most %d with %d are allowed",
			usage.Entries, usage.Bytes, MaxSessionDataEntries, MaxSessionDataTotal).
			WithHint("delete sessions that have ended, or give the data a shorter ttl")
	}
	if had {
		table.Of(&tx.DataEnds).Delete(tx.Journal, old.end().key())
	}
	table.Of(&tx.Usages).Put(tx.Journal, usage)
	table.Of(&tx.DataEnds).Put(tx.Journal, d.end())
	tx.Created = have == 0
	table.Of(&tx.Data).Put(tx.Journal, d)
	return d, nil
}

// dataTTL returns the time to live of a group's sessions, or refuses a group whose sessions cannot have data.
func (tx *Tx) dataTTL(group string) (time.Duration, error) {
	if tx.IsLasting && tx.isSticky(group) {
		return tx.Cluster.SessionTTL(group, Sticky)
	}
	return tx.Cluster.SessionTTL(group, Shared)
}

func (tx *Tx) isSticky(group string) bool {
	_, err := tx.Cluster.SessionTTL(group, Sticky)
	return err == nil
}

// sessionUsage returns a copy of a group's usage.
func (tx *Tx) sessionUsage(group string) *SessionUsage {
	if u, ok := tx.Usages.Get(group); ok {
		c := *u
		return &c
	}
	return &SessionUsage{Group: group}
}

// dropData removes data and what the group uses for it.
func (tx *Tx) dropData(list []*SessionData) {
	if len(list) == 0 {
		return
	}
	usage := tx.sessionUsage(list[0].Group)
	for _, d := range list {
		table.Of(&tx.DataEnds).Delete(tx.Journal, d.end().key())
		table.Of(&tx.Data).Delete(tx.Journal, d.key())
		usage.add(d, -1)
	}
	if usage.Entries == 0 {
		table.Of(&tx.Usages).Delete(tx.Journal, usage.Group)
		return
	}
	table.Of(&tx.Usages).Put(tx.Journal, usage)
}

// DeleteSessionData removes the data of a session.
type DeleteSessionData struct {
	Group      string  `json:"group"`
	Session    string  `json:"session"`
	IfRevision *uint64 `json:"ifRevision,omitempty"`
}

// Name implements [Command].
func (DeleteSessionData) Name() string { return "DeleteSessionData" }

// Apply implements [Command].
func (c DeleteSessionData) Apply(tx *Tx) (any, error) {
	d, ok := tx.Data.Get(c.Group + "/" + c.Session)
	if !ok || d.Expired(tx.Now) {
		return nil, types.Missing(sessionDataNoun, "")
	}
	if err := tx.Cluster.CheckRevision(sessionDataNoun, "", c.IfRevision, d.Revision); err != nil {
		return nil, err
	}
	tx.dropData([]*SessionData{d})
	return nil, nil
}

// ExpireSessionData removes data whose time is over, the oldest first.
type ExpireSessionData struct {
	Group string `json:"group"`
	// Limit bounds how much is removed; [MaxSessionDataExpiries] when 0.
	Limit int `json:"limit,omitempty"`
}

// Name implements [Command].
func (ExpireSessionData) Name() string { return "ExpireSessionData" }

// Apply implements [Command]; its value is a [Scan], which is done when
// nothing is left that has expired.
func (c ExpireSessionData) Apply(tx *Tx) (any, error) {
	if _, err := tx.Cluster.SessionTTL(c.Group, ""); err != nil {
		return nil, err
	}
	limit := c.Limit
	if limit <= 0 || limit > MaxSessionDataExpiries {
		limit = MaxSessionDataExpiries
	}
	scan := Scan{Done: true}
	var ended []*SessionData
	for _, end := range tx.DataEnds.Prefix(c.Group + "/") {
		if end.At.After(tx.Now) {
			break
		}
		if len(ended) == limit {
			scan.Done = false
			break
		}
		if d, ok := tx.Data.Get(c.Group + "/" + end.Session); ok {
			ended = append(ended, d)
		}
	}
	tx.dropData(ended)
	scan.Scanned, scan.Changed = len(ended), len(ended)
	return scan, nil
}
