package store

import (
	"encoding/json"
	"errors"

	"github.com/pacelinehq/paceline/sharding/replica"
)

func (e *engine) replay(record []byte, at uint64) error {
	switch {
	case len(record) > 0 && record[0] == recordOpened:
		// A record of an earlier release has none of these fields, and its log may have deleted values.
		e.self.Keeps, e.self.Replaces, e.self.Unerased = 0, 0, e.cluster.Now().UnixMilli()
		e.self.Lost = nil
		return json.Unmarshal(record[1:], &e.self)
	case len(record) > 0 && record[0] == recordChanges:
		return replica.ReadNotes(record[1:], func(id replica.ID, c replica.Change) error {
			s := e.make(id)
			s.lastNote = notePosition{at, len(record)}
			if parts := c.Parts(id); parts != nil {
				e.divide(s, parts, func(to []*replica.Replica) { s.ReplaySplit(c, to) })
			} else if s.Replay(c) {
				s.needs = s.needs.After(c, at)
				s.ForgetReplayed()
			}
			return nil
		})
	case len(record) > 0 && record[0] == recordMulti:
		return e.replayMulti(record[1:], at)
	case len(record) > 0 && record[0] == recordLayout:
		return errors.Join(e.layouts.replay(record[1:]), e.lineage.replay(record[1:]))
	}
	return errors.New("unknown record type")
}
