package api

import (
	"errors"
	"reflect"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/jsonbody"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
)

// Put creates the row that the path names, or replaces all of it that the client knows.
func (r Resource[T]) Put(c *Call) error {
	b := buffers.Get().(*buffer)
	defer putBuffer(b)
	raw, err := c.jsonBody(b)
	if err != nil {
		return err
	}
	want, err := c.WantedRevision()
	if err != nil {
		return err
	}

	createsOnly := want != nil && *want == 0
	isGuarded := r.Guard.isNeededFor(raw)
	dependsOnState := isGuarded || r.mayOmitNewer(c, fsm.NewestLevel)
	if createsOnly || !dependsOnState {
		return r.putAsSent(c, raw, want)
	}

	if want == nil && !isGuarded && r.DependsOnRowAlone != nil {
		if again, err := r.putOnOwnState(c, raw); !again {
			return err
		}
	}

	for range limits.ReplaceAttempts {
		again, err := r.putOnState(c, raw, want)
		if !again {
			return err
		}
	}
	return ErrAlwaysOvertaken(r.Noun, r.Key(c))
}

func (r Resource[T]) putAsSent(c *Call, raw []byte, want *uint64) error {
	command, err := r.Read(c, DecoderOf(raw))
	if err != nil {
		return err
	}
	return r.save(c, command(want))
}

// putOnOwnState spares an older client a strong read. If this node's state has nothing that the description could
// keep, it is proposed as it is, on the condition that the row is still that one. Otherwise, or if the row has
// changed, it does not respond.
func (r Resource[T]) putOnOwnState(c *Call, raw []byte) (again bool, err error) {
	s, key := c.s.cfg.Cluster.State(), r.Key(c)
	isRetry := s.Requests.Has(fsm.RequestIDFrom(c.Ctx))
	if isRetry || !r.DependsOnRowAlone(s, key, raw) {
		return true, nil
	}

	var revision uint64
	if old, exists := r.Table(s).Get(key); exists {
		if newer := (jsonbody.NewerFields{Level: c.Level}); newer.AreSetIn(reflect.ValueOf(old)) {
			return true, nil
		}
		revision = fsm.RevisionOf(old)
	}

	command, err := r.Read(c, DecoderOf(raw))
	if err != nil { // a newer row may have the fields that the description lacks
		return true, err
	}

	err = r.save(c, command(&revision))
	return IsOvertaken(err), err
}

// putOnState completes the description from a strong state, and proposes it if the row is still the same. It makes
// one attempt, and responds unless another write has come between its read and its own.
func (r Resource[T]) putOnState(c *Call, raw []byte, want *uint64) (again bool, err error) {
	s, err := c.StrongState()
	if err != nil {
		return false, err
	}
	isGuarded := r.Guard.isNeededFor(raw)
	if !isGuarded && !r.mayOmitNewer(c, s.Level()) {
		return false, r.putAsSent(c, raw, want)
	}

	key := r.Key(c)
	id, answered, err := AttemptID(c.Ctx, s, r.Command, true)
	if err != nil {
		return false, err
	}
	if answered {
		return false, Reply(c, AnsweredBefore(s, id, r.Table, key), func(row *T) any { return row })
	}

	command, newer, err := r.readKeepingNewer(c, s, raw)
	if err != nil {
		return false, err
	}
	var revision uint64
	if old, exists := r.Table(s).Get(key); exists {
		revision = fsm.RevisionFor(old, want)
	}
	if err := s.CheckRevision(r.Noun, key, want, revision); err != nil {
		c.Note(c.failedCondition(err))
		return false, err
	}

	cmd, warning := command(&revision), ""
	if isGuarded {
		if cmd, warning, err = r.Guard.Check(c, s, cmd); err != nil {
			c.Note(err)
			return false, err
		}
	}

	attempt := *c
	attempt.Ctx = fsm.WithRequestID(c.Ctx, id)
	attempt.Warning = warning
	err = r.save(&attempt, cmd)
	return IsOvertaken(err), newer.Explain(err)
}

// save has the command of a PUT applied, and responds.
func (r Resource[T]) save(c *Call, put fsm.Command) error {
	err := Save(c, put, r.Table, r.Key(c))
	if r.OnInvalid != nil && fsm.KindOf(err) == fsm.Invalid {
		return r.OnInvalid(c, put, err)
	}
	return err
}

// IsOvertaken reports whether a command failed on its condition: a revision, an absence, or the hash of a plan.
func IsOvertaken(err error) bool {
	e, ok := errors.AsType[*fsm.Error](err)
	if !ok {
		return false
	}
	return e.Kind == fsm.StaleRevision || (e.Kind == fsm.Conflict && (e.Message == "exists already" || e.Noun == "plan"))
}

// ErrAlwaysOvertaken is the error of a write that lost the race with other writes in every attempt.
func ErrAlwaysOvertaken(noun, key string) error {
	return fsm.Errorf(fsm.Conflict, noun, key, "was modified %d times by other clients during this write", limits.ReplaceAttempts).
		WithHint("send the request again")
}
