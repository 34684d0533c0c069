package volumemove

import (
	"context"
	"encoding/json"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/shortage"
	"github.com/pacelinehq/paceline/volumes"
	"github.com/pacelinehq/paceline/volumes/volumecopy"
)

// admit returns the source of a request, once this node's own state shows the attempt.
func (m *Mover) admit(ctx context.Context, h header) (*source, *fsm.VolumeSet, error) {
	if err := volumes.RefuseBelowLevel(m.cfg.Node, m.cfg.Cluster.State()); err != nil {
		return nil, nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, holdTime)
	defer cancel()

	var vs *fsm.VolumeSet
	m.await(ctx, func() bool {
		vs = m.lookup(h.MoveAttempt)
		return vs != nil
	})

	s := m.sourceOf(h.MoveAttempt)
	if s == nil {
		m.Reconcile()
		s = m.sourceOf(h.MoveAttempt)
	}
	if vs == nil || s == nil || m.life.Err() != nil {
		return nil, nil, fsm.Errorf(fsm.Conflict, "node", m.cfg.Node, "is not the source of this attempt of the move")
	}

	s.noteRequest()
	return s, vs, nil
}

func (m *Mover) sourceOf(attempt fsm.MoveAttempt) *source {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.sources[moveID{group: attempt.Group, generation: attempt.Generation}]
}

func (m *Mover) serveBegin(ctx context.Context, request []byte) ([]byte, error) {
	h, _, err := parseRequest(request)
	if err != nil {
		return nil, err
	}
	s, vs, err := m.admit(ctx, h)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, holdTime)
	defer cancel()
	if h.Final && !s.awaitIdle(ctx, h.MoveAttempt) {
		return json.Marshal(readiness{})
	}

	r := readiness{Ready: true, Owners: map[string]volumecopy.Owner{}}
	for _, v := range vs.Volumes {
		id := volumes.IdentityOf(vs.Group, v)
		if h.Final {
			m.cfg.Volumes.ListClosed(ctx, id)
		}

		err := m.cfg.Volumes.Store().Check(id)
		if shortage.Is(err) {
			return nil, fsm.Errorf(fsm.Unavailable, "", "", "volume %s cannot be checked on node %s: %v", vs.Title(v.Name), m.cfg.Node, err)
		}
		if err != nil {
			return nil, fsm.Errorf(fsm.Invalid, "", "", "volume %s cannot be used on node %s: %v", vs.Title(v.Name), m.cfg.Node, err)
		}
		if owner := m.cfg.Volumes.CopierOf(vs).InstanceOwner(v.Name); owner != nil {
			r.Owners[v.Name] = *owner
		}
	}
	return json.Marshal(r)
}

func (m *Mover) serveCopy(ctx context.Context, request []byte) ([]byte, error) {
	h, payload, err := parseRequest(request)
	if err != nil {
		return nil, err
	}
	s, vs, err := m.admit(ctx, h)
	if err != nil {
		return nil, err
	}

	sender := s.senders[h.Volume]
	switch {
	case sender == nil:
		return nil, fsm.Errorf(fsm.NotFound, "group", vs.Group, "has no such volume")
	case h.Final && !s.isIdle(h.MoveAttempt):
		return nil, fsm.Errorf(fsm.Conflict, "node", m.cfg.Node, "has not confirmed that the volume is unused")
	}
	return sender.Serve(ctx, payload)
}
