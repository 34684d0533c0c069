package fsm

import "time"

// outagesCountFor is how long after the end of an outage the next one counts as a repetition.
const outagesCountFor = time.Hour

// Outage is a time in which the leader could not reach the node of an instance that has durable keys.
type Outage struct {
	// Count is the number of outages in a row, each within an hour of the previous one.
	Count int `json:"count"`
	// EndedAt is when the node responded again; omitted while the outage lasts.
	EndedAt time.Time `json:"endedAt,omitzero"`
}

// IsOngoing reports whether the outage has not ended. It is false for nil.
func (o *Outage) IsOngoing() bool { return o != nil && o.EndedAt.IsZero() }

// RecordOutages begins and ends the outages of instances, by their IDs. It skips instances that have ended.
type RecordOutages struct {
	Term  uint64   `json:"term"`
	Begin []string `json:"begin,omitempty"`
	End   []string `json:"end,omitempty"`
}

// Name implements [Command].
func (RecordOutages) Name() string { return "RecordOutages" }

// Apply implements [Command].
func (c RecordOutages) Apply(tx *Tx) (any, error) {
	if err := tx.fence("cluster", "", c.Term); err != nil {
		return nil, err
	}

	for _, id := range c.Begin {
		i, exists := tx.Instances.Get(id)
		if !exists || i.State.Terminal() || i.Outage.IsOngoing() {
			continue
		}

		next := &Outage{Count: 1}
		if i.Outage != nil && tx.Meta.Time.Sub(i.Outage.EndedAt) < outagesCountFor {
			next.Count += i.Outage.Count
		}
		tx.edit(&tx.State.Instances, i, func(i *Instance) { i.Outage = next })
	}

	for _, id := range c.End {
		i, exists := tx.Instances.Get(id)
		if exists && !i.State.Terminal() && i.Outage.IsOngoing() {
			ended := &Outage{Count: i.Outage.Count, EndedAt: tx.Meta.Time}
			tx.edit(&tx.State.Instances, i, func(i *Instance) { i.Outage = ended })
		}
	}
	return nil, nil
}
