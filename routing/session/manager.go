package session

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/internal/async"
)

// Manager is a node's part in keeping sessions: it knows the keys, has new
// sessions assigned, and records the use of old ones.
type Manager struct {
	*Assigner
	log  *slog.Logger
	keys atomic.Pointer[ring]

	mu    sync.Mutex
	used  map[string]*uses // by group
	count int              // of the sessions in used
}

// ring is the key ring of a state, and as it is used.
type ring struct {
	row  []affinity.CookieKey
	keys *Keys
}

// NewManager returns a manager. Run records uses.
func NewManager(c Cluster, log *slog.Logger) *Manager {
	log = cmp.Or(log, slog.New(slog.DiscardHandler))
	return &Manager{Assigner: NewAssigner(c), log: log.With("part", "sessions"), used: map[string]*uses{}}
}

// Keys returns the keys of the newest state that Use was given, or nil when it
// had none.
func (m *Manager) Keys() *Keys {
	if r := m.keys.Load(); r != nil {
		return r.keys
	}
	return nil
}

// Use takes the keys of a state. It is called by one goroutine at a time.
func (m *Manager) Use(s *fsm.State) {
	row := s.Sessions.CookieKeys()
	if r := m.keys.Load(); len(row) == 0 || r != nil && slices.Equal(r.row, row) {
		return
	}
	secrets := make([]Secret, len(row))
	for k := range row {
		secrets[k] = Secret{ID: row[k].ID, Key: row[k].Secret}
	}
	for _, key := range s.Sessions.RetiredCookieKeys() {
		secrets = append(secrets, Secret{ID: key.ID, Key: key.Secret, Retired: true})
	}
	keys, err := NewKeys(secrets)
	if err != nil {
		m.log.Error("cannot load session keys", "err", err)
		return
	}
	m.keys.Store(&ring{row, keys})
}

// Run records the uses of sessions until ctx ends, then those that are left,
// and closes the assigner.
func (m *Manager) Run(ctx context.Context) {
	for async.Sleep(ctx, recordingPause(m.cluster.State())) {
		m.record(ctx)
	}

	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastTimeout)
	defer cancel()
	m.record(last)
	m.Close()
}
