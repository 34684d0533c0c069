package fsm

import "time"

// ClockOffset says that the cluster's time is ahead of the members' clocks. Its times are the cluster's.
type ClockOffset struct {
	// MeasuredAt is when the leader has measured the offset.
	MeasuredAt time.Time `json:"measuredAt"`
	// Until is when the clocks will have caught up.
	Until time.Time `json:"until"`
}

// RecordClockOffset records what the leader has measured, from [LevelProducts] on. The zero offset is none.
type RecordClockOffset struct {
	Offset ClockOffset `json:"offset,omitzero"`
}

// Name implements [Command].
func (RecordClockOffset) Name() string { return "RecordClockOffset" }

// Apply implements [Command]; its value is the [*ClusterInfo].
func (c RecordClockOffset) Apply(tx *Tx) (any, error) {
	have, err := tx.Clusters.Lookup(clusterKey)
	if err != nil || (have.ClockOffset.MeasuredAt.Equal(c.Offset.MeasuredAt) && have.ClockOffset.Until.Equal(c.Offset.Until)) {
		return have, err
	}
	return tx.edit(&tx.State.Clusters, have, func(row *ClusterInfo) { row.ClockOffset = c.Offset }), nil
}
