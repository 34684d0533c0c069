package httpapi

import (
	"errors"
	"reflect"

	"github.com/pacelinehq/paceline/fsm"
)

// put creates the row that the path names, or replaces all of it that the client knows.
func (r resource[T]) put(c *call) error {
	b := buffers.Get().(*buffer)
	defer putBuffer(b)
	raw, err := c.jsonBody(b)
	if err != nil {
		return err
	}
	want, err := c.condition(has(r.table, r.key(c)))
	if err != nil {
		return err
	}

	createsOnly := want != nil && *want == 0
	isGuarded := r.guard.isNeededFor(raw)
	dependsOnState := isGuarded || r.mayOmitNewer(c, fsm.NewestLevel)
	if createsOnly || !dependsOnState {
		return r.putAsSent(c, raw, want)
	}

	if want == nil && !isGuarded && r.dependsOnRowAlone != nil {
		if again, err := r.putOnOwnState(c, raw); !again {
			return err
		}
	}

	for range replaceAttempts {
		again, err := r.putOnState(c, raw, want)
		if !again {
			return err
		}
	}
	return errAlwaysOvertaken(r.noun, r.key(c))
}

func (r resource[T]) putAsSent(c *call, raw []byte, want *uint64) error {
	command, err := r.read(c, decoderOf(raw))
	if err != nil {
		return err
	}
	return r.save(c, command(want))
}

// putOnOwnState spares an older client a strong read. If this node's state has nothing that the description could
// keep, it is proposed as it is, on the condition that the row is still that one. Otherwise, or if the row has
// changed, it does not respond.
func (r resource[T]) putOnOwnState(c *call, raw []byte) (again bool, err error) {
	s, key := c.s.cfg.Cluster.State(), r.key(c)
	isRetry := s.Requests.Has(fsm.RequestIDFrom(c.ctx))
	if s.Level() < fsm.LevelSafeguards || isRetry || !r.dependsOnRowAlone(s, key, raw) {
		return true, nil
	}

	var revision uint64
	if old, exists := r.table(s).Get(key); exists {
		if newer := (newerFields{level: c.level}); newer.areSetIn(reflect.ValueOf(old)) {
			return true, nil
		}
		revision = fsm.RevisionOf(old)
	}

	command, err := r.read(c, decoderOf(raw))
	if err != nil { // a newer row may have the fields that the description lacks
		return true, err
	}

	err = r.save(c, command(&revision))
	return isOvertaken(err), err
}

// putOnState completes the description from a strong state, and proposes it if the row is still the same. It makes
// one attempt, and responds unless another write has come between its read and its own.
func (r resource[T]) putOnState(c *call, raw []byte, want *uint64) (again bool, err error) {
	s, err := c.fresh(c.s.cfg.Cluster.StrongState)
	if err != nil {
		return false, err
	}
	isGuarded := r.guard.isNeededFor(raw)
	if !isGuarded && !r.mayOmitNewer(c, s.Level()) {
		return false, r.putAsSent(c, raw, want)
	}

	key := r.key(c)
	id, answered, err := patchRequest(c.ctx, s, r.command, true)
	if err != nil {
		return false, err
	}
	if answered {
		return false, reply(c, answeredBefore(s, id, r.table, key), func(row *T) any { return row })
	}

	command, newer, err := r.readKeepingNewer(c, s, raw)
	if err != nil {
		return false, err
	}
	var revision uint64
	if old, exists := r.table(s).Get(key); exists {
		revision = fsm.RevisionFor(old, want)
	}
	if err := s.CheckRevision(r.noun, key, want, revision); err != nil {
		c.note(c.failedCondition(err))
		return false, err
	}

	cmd, warning := command(&revision), ""
	if isGuarded {
		if cmd, warning, err = r.guard.check(c, s, cmd); err != nil {
			c.note(err)
			return false, err
		}
	}
	// Nodes of level 11 do not look for further attempts of a PUT, and would give its retry the refusal of the first.
	if warning == "" && s.Level() < fsm.LevelSafeguards && !r.mayOmitNewer(c, s.Level()) {
		cmd = command(want)
	}

	attempt := *c
	attempt.ctx = fsm.WithRequestID(c.ctx, id)
	attempt.warning = warning
	err = r.save(&attempt, cmd)
	return isOvertaken(err), newer.explain(err)
}

// save has the command of a PUT applied, and responds.
func (r resource[T]) save(c *call, put fsm.Command) error {
	err := save(c, put, r.table, r.key(c))
	if policy, isPolicy := put.(fsm.PutPolicy); isPolicy && fsm.KindOf(err) == fsm.Invalid {
		return replyIfStored(c, policy, err)
	}
	return err
}

// isOvertaken reports whether a command failed on its condition: a revision, an absence, or the hash of a plan.
func isOvertaken(err error) bool {
	e, ok := errors.AsType[*fsm.Error](err)
	if !ok {
		return false
	}
	return e.Kind == fsm.StaleRevision || (e.Kind == fsm.Conflict && (e.Message == "exists already" || e.Noun == "plan"))
}

func errAlwaysOvertaken(noun, key string) error {
	return fsm.Errorf(fsm.Conflict, noun, key, "was modified %d times by other clients during this write", replaceAttempts).
		WithHint("send the request again")
}
