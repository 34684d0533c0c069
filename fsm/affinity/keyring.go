package affinity

import (
	"fmt"
	"io"
	"time"

	"github.com/pacelinehq/paceline/fsm/internal/table"
	"github.com/pacelinehq/paceline/fsm/types"
)

const (
	sessionSecretBytes = 16
	// sessionKeysKept is how many generations of keys vouch for cookies: what one
	// has sealed stays good until the next but one is made.
	sessionKeysKept = 2
	// retiredKeysKept is how many older generations are kept, for the cookies that a WebSocket
	// of up to 30 days has left unrenewed. A generation lasts at least a day.
	retiredKeysKept = 30
	hiddenSecret    = "(secret)"
)

// SessionSecret is a secret key. Whatever prints, logs or encodes it gets a
// placeholder; the log and the snapshot have it in a type of their own.
type SessionSecret [sessionSecretBytes]byte

// Format implements [fmt.Formatter], for every verb.
func (SessionSecret) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, hiddenSecret) }

// MarshalText implements [encoding.TextMarshaler], which JSON and the handlers
// of log/slog ask for.
func (SessionSecret) MarshalText() ([]byte, error) { return []byte(hiddenSecret), nil }

// CookieKey is one generation of the key that seals session cookies.
type CookieKey struct {
	ID        uint8         `json:"id"`
	Secret    SessionSecret `json:"secret"`
	CreatedAt time.Time     `json:"createdAt"`
}

// sessionKeyRing is the keys that seal session cookies, newest first: one row.
// Nothing outside of this package can get at it.
type sessionKeyRing struct {
	Keys []storedKey `json:"keys"`
}

type storedKey struct {
	ID        uint8     `json:"id"`
	Secret    []byte    `json:"secret"`
	CreatedAt time.Time `json:"createdAt"`
}

// CookieKeys returns the keys that seal session cookies, newest first. A node
// seals with the first and opens with any.
func (s *Store) CookieKeys() []CookieKey {
	keys := s.allKeys()
	return keys[:min(len(keys), sessionKeysKept)]
}

// RetiredCookieKeys returns the keys before [Store.CookieKeys], newest first. Their cookies have all expired.
func (s *Store) RetiredCookieKeys() []CookieKey {
	keys := s.allKeys()
	return keys[min(len(keys), sessionKeysKept):]
}

func (s *Store) allKeys() []CookieKey {
	r, ok := s.keys.Get(onlyRow)
	if !ok {
		return nil
	}
	keys := make([]CookieKey, len(r.Keys))
	for k, stored := range r.Keys {
		keys[k] = CookieKey{ID: stored.ID, CreatedAt: stored.CreatedAt}
		copy(keys[k].Secret[:], stored.Secret)
	}
	return keys
}

// NextCookieKey is the id that the next [RotateSessionKeys] must have: 1 to
// 255, round and round, so that 0 is no key.
func (s *Store) NextCookieKey() uint8 {
	r, ok := s.keys.Get(onlyRow)
	if !ok || len(r.Keys) == 0 {
		return 1
	}
	return r.Keys[0].ID%255 + 1
}

// RotateSessionKeys makes a new key the one that seals cookies and forgets the
// oldest. It names the id that the proposer expects, so that of two
// proposers one is refused.
type RotateSessionKeys struct {
	ID uint8 `json:"id"`
	// Secret is 16 random bytes. They stand in the log, as they must.
	Secret []byte `json:"secret"`
}

// Format implements [fmt.Formatter]: a command may be printed, its secret not.
func (c RotateSessionKeys) Format(f fmt.State, _ rune) {
	_, _ = fmt.Fprintf(f, "RotateSessionKeys{%d %s}", c.ID, hiddenSecret)
}

// Name implements [Command].
func (RotateSessionKeys) Name() string { return "RotateSessionKeys" }

// Apply implements [Command]; its value is the id of the key.
func (c RotateSessionKeys) Apply(tx *Tx) (any, error) {
	if len(c.Secret) != sessionSecretBytes {
		return nil, types.Errorf(types.Invalid, "session key", "", "has %d bytes, not %d", len(c.Secret), sessionSecretBytes)
	}
	if next := tx.NextCookieKey(); c.ID != next {
		return nil, types.Errorf(types.Conflict, "session key", "", "would get the id %d, and the next one is %d", c.ID, next).
			WithHint("another node has rotated the keys; read them again")
	}
	ring := &sessionKeyRing{Keys: []storedKey{{ID: c.ID, Secret: c.Secret, CreatedAt: tx.Now}}}
	kept := sessionKeysKept
	if tx.IsLasting {
		kept += retiredKeysKept
	}
	if old, ok := tx.keys.Get(onlyRow); ok {
		ring.Keys = append(ring.Keys, old.Keys[:min(len(old.Keys), kept-1)]...)
	}
	table.Of(&tx.keys).Put(tx.Journal, ring)
	return c.ID, nil
}

// DropCookieKeys forgets all keys, so that the next one opens no earlier cookie.
func (tx *Tx) DropCookieKeys() { table.Of(&tx.keys).DeletePrefix(tx.Journal, onlyRow) }
