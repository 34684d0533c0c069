package certstore

import (
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

const (
	// anchorEvery is the time between two looks for new certificates. One entry covers all that came in between.
	anchorEvery   = time.Second
	anchorTimeout = 5 * time.Second
)

// Anchor returns the leader's loop that appends an entry to the log after new certificates or access rules. A node
// learns that an entry is committed from the next one, and applies only such entries when it restarts without a quorum.
// In an idle cluster it would otherwise come back without its newest certificate, or admit whom the rules lock out.
func Anchor(c fsm.Cluster) func(ctx context.Context, term uint64) error {
	return func(ctx context.Context, term uint64) error {
		ctx = fsm.WithActor(ctx, "certificates")

		var anchored map[string]string
		var seen uint64
		for async.Sleep(ctx, anchorEvery) {
			state := c.State()
			if state.Index() == seen {
				continue
			}

			current := fingerprints(state)
			if !maps.Equal(current, anchored) && appendEntry(ctx, c, term) != nil {
				continue
			}
			anchored, seen = current, state.Index()
		}
		return nil
	}
}

func fingerprints(s *fsm.State) map[string]string {
	byHost := map[string]string{}
	for host, row := range s.Certificates.All() {
		if row.Current != nil {
			byHost[host] = row.Current.Fingerprint
		}
	}
	for name, g := range s.Groups.All() {
		if g.Service.IsRestricted() {
			var revision uint64
			if secret, exists := s.Secrets.Get(g.Service.BasicAuthSecret); exists {
				revision = secret.Revision
			}
			byHost["group "+name] = fmt.Sprint(g.Service.AllowFrom, revision)
		}
	}
	return byHost
}

// appendEntry proposes a command that is right at any time.
func appendEntry(ctx context.Context, c fsm.Cluster, term uint64) error {
	ctx, cancel := context.WithTimeout(ctx, anchorTimeout)
	defer cancel()

	_, err := c.Propose(ctx, fsm.PruneCertificates{Term: term})
	return err
}
