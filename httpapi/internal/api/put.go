package api

import (
	"errors"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
	"github.com/pacelinehq/paceline/scaling/deploy"
)

// Put creates the row that the path names, or replaces all of it.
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
	dependsOnState := r.Kind != "" || r.Guard.isNeededFor(raw)
	if createsOnly || !dependsOnState {
		return r.putAsSent(c, raw, want)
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

// putOnState checks the description against a strong state, and proposes it if the row is still the same. It makes
// one attempt, and responds unless another write has come between its read and its own.
func (r Resource[T]) putOnState(c *Call, raw []byte, want *uint64) (again bool, err error) {
	s, err := c.StrongState()
	if err != nil {
		return false, err
	}

	key := r.Key(c)
	id, answered, err := AttemptID(c.Ctx, s, r.Command, true)
	if err != nil {
		return false, err
	}
	if answered {
		return false, Reply(c, AnsweredBefore(s, id, r.Table, key), func(row *T) any { return row })
	}

	command, err := r.Read(c, DecoderOf(raw))
	if err != nil {
		return false, err
	}
	var revision uint64
	old, exists := r.Table(s).Get(key)
	if exists {
		revision = fsm.RevisionFor(old, want)
	}
	if err := s.CheckRevision(r.Noun, key, want, revision); err != nil {
		c.Note(c.failedCondition(err))
		return false, err
	}

	cmd, warning := command(&revision), ""
	if r.Guard.isNeededFor(raw) {
		cmd, warning, err = r.Guard.Check(c, s, cmd)
	}
	if err == nil && exists && r.Kind != "" {
		cmd, err = c.CheckDangers(s, cmd, fsm.Ref{Kind: r.Kind, Name: key}, deploy.Dangers)
	}
	if err != nil {
		c.Note(err)
		return false, err
	}

	attempt := *c
	attempt.Ctx = fsm.WithRequestID(c.Ctx, id)
	attempt.Warning = warning
	err = r.save(&attempt, cmd)
	return IsOvertaken(err), err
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
