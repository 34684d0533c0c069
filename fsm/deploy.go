package fsm

// Deploy writes a template version and moves a group to it: both, or neither. It is proposed from
// [LevelOperations] on. Its writes were merged into rows that the proposer has read, so a row
// at another revision than IfRevision is always a [StaleRevision]: the proposer then merges again.
type Deploy struct {
	// Template is nil if the group's version stays. Otherwise the group asks for version 0, the current one.
	Template *PutTemplate `json:"template,omitempty"`
	Group    PutGroup     `json:"group"`
}

// Deployed is the value of a [Deploy].
type Deployed struct {
	Group *Group
	// Rollout is the group's rollout that is in progress or that the deploy has started; nil for none.
	Rollout *Rollout
	// Started says that the deploy has started Rollout.
	Started bool
}

func (d *Deployed) revision() *uint64 { return &d.Group.Revision }

// Name implements [Command].
func (Deploy) Name() string { return "Deploy" }

// Apply implements [Command]; its value is the [*Deployed].
func (c Deploy) Apply(tx *Tx) (any, error) {
	name := c.Group.Group.Name
	if err := c.check(tx); err != nil {
		return nil, err
	}

	if c.Template != nil {
		if _, err := c.Template.put(tx); err != nil { // the group checks its links, which may name the group itself
			return nil, err
		}
	}

	tx.created = false // the request is about the group
	before := tx.LastRollout(name)
	if _, err := c.Group.Apply(tx); err != nil {
		return nil, err
	}

	last := tx.LastRollout(name)
	done := &Deployed{Started: last != nil && (before == nil || before.ID != last.ID)}
	if done.Started {
		done.Rollout = last
	} else {
		tx.retryUnbegunRun(name)
		tx.resumeStopped(name)
		done.Rollout = tx.ActiveRollout(name)
	}
	done.Group, _ = tx.Groups.Get(name)
	return done, nil
}

// check refuses rows that are out of the token's reach, or that have changed since they were read.
func (c Deploy) check(tx *Tx) error {
	if err := tx.checkUnchanged(&tx.State.Groups, KindGroup, c.Group.Group.Name, c.Group.IfRevision); err != nil {
		return err
	}
	if c.Template == nil {
		return nil
	}
	return tx.checkUnchanged(&tx.State.Templates, KindTemplate, c.Template.Template.Name, c.Template.IfRevision)
}

func (tx *Tx) checkUnchanged[T any](rows *Table[T], noun, name string, want *uint64) error {
	if err := tx.mayTouch(noun, name); err != nil {
		return err
	}

	var have uint64
	if row, exists := rows.Get(name); exists {
		have = RevisionOf(row)
	}
	if want != nil && *want != have {
		return errStale(noun, name, *want, have)
	}
	return nil
}

// resumeStopped tries a failed or stalled rollout again, because its version was deployed once more.
func (tx *Tx) resumeStopped(group string) {
	r := tx.ActiveRollout(group)
	if r == nil || (r.State != RolloutFailed && r.State != RolloutStalled) {
		return
	}

	// It is refused, and writes nothing, while a failed migration waits for a user. The rollout says so.
	_, _ = ResumeRollout{Group: group}.Apply(tx)
}
