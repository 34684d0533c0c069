package certstore

import (
	"context"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

const (
	// retryEvery is the time between attempts to open a key that has failed.
	retryEvery = 2 * time.Second
	// passPause keeps passes apart, because each one reads all hosts.
	passPause = 10 * time.Millisecond
)

// Load brings the store up to date once. A node calls it before it accepts connections, and before [Store.Run].
func (s *Store) Load(ctx context.Context) { s.load(ctx, s.cfg.Cluster.State()) }

// Run keeps the store up to date until ctx ends.
func (s *Store) Run(ctx context.Context) {
	for ctx.Err() == nil {
		state := s.cfg.Cluster.State()
		complete := s.load(ctx, state)

		s.awaitChange(ctx, state.Index(), !complete)
		async.Sleep(ctx, passPause)
	}
}

// load makes one pass over a state, and reports whether nothing is left to retry.
func (s *Store) load(ctx context.Context, state *fsm.State) (complete bool) {
	var rows []*fsm.Certificate
	for _, named := range state.TLSHosts() {
		row, exists := state.Certificates.Get(named.Host)
		if exists {
			rows = append(rows, row)
		}
	}

	// Challenges come first, because they need no key.
	s.loadChallenges(rows)

	triedAll := s.cfg.ChallengesOnly || s.loadCertificates(ctx, rows)
	if triedAll && state.Certificates.Len() > 0 {
		s.loaded.Store(true)
	}
	return triedAll && len(*s.failures.Load()) == 0
}

// awaitChange returns when the hosts or their certificates may have changed since an index, or it is time for a retry.
func (s *Store) awaitChange(ctx context.Context, from uint64, retry bool) {
	if retry {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, retryEvery)
		defer cancel()
	}

	for set, err := range s.cfg.Cluster.Watch(ctx, from) {
		if err != nil || set.Reset || slices.ContainsFunc(set.Changes, concerns) {
			return
		}
	}
}

func concerns(c fsm.Change) bool {
	return c.Table == fsm.TableCertificates || c.Table == fsm.TableGroups
}
