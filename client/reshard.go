package client

import (
	"context"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// ReshardRequest asks for another layout. What it omits stays as it is.
type ReshardRequest struct {
	// Shards is the new number of shards, 1 to 16384. A range keyspace has one more shard than it has Splits.
	Shards int `json:"shards,omitempty"`
	// Strategy is "hash", "range" or "directory".
	Strategy string `json:"strategy,omitempty"`
	// Splits replace all shard boundaries of a range keyspace. To remove all, set Shards to 1.
	Splits *[]string `json:"splits,omitempty"`
	// Numeric compares the keys of a range keyspace as integers. A keyspace cannot become numeric.
	Numeric bool `json:"numeric,omitempty"`
	// Directory replaces all entries of a directory keyspace.
	Directory *map[string]int `json:"directory,omitempty"`
}

// Layout returns the layout as it was requested; see [fsm.Keyspace.CompleteLayout].
func (r ReshardRequest) Layout() fsm.Layout {
	l := fsm.Layout{Strategy: r.Strategy, Shards: r.Shards, Numeric: r.Numeric}
	if r.Splits != nil { // pointers keep the request comparable, as it was released
		l.Splits = *r.Splits
	}
	if r.Directory != nil {
		l.Directory = *r.Directory
	}
	return l
}

// The methods of a [ReshardPlan].
const (
	// ReshardNothing is for a keyspace that has the layout, or is getting it.
	ReshardNothing = "none"
	// ReshardBySplit divides shards where they are.
	ReshardBySplit = "split"
	// ReshardByCopy has the nodes copy the shards that change.
	ReshardByCopy = "copy"
	// ReshardByOwners has the owners release the shards that change, and move the data themselves.
	ReshardByOwners = "owners"
)

// ReshardPlan is what a reshard would do.
type ReshardPlan struct {
	// Keyspace is the name of the keyspace.
	Keyspace string `json:"keyspace"`
	// From is the present layout.
	From fsm.Layout `json:"from"`
	// To is the requested layout, with what the request omitted.
	To fsm.Layout `json:"to"`
	// Method is "none" (the keyspace has the layout, or is getting it), "split" (shards are divided where they are),
	// "copy" (the nodes copy the shards that change) or "owners" (the application moves its data).
	Method string `json:"method"`
	// Sources is how many of the present shards change.
	Sources int `json:"sources"`
	// Targets is how many new shards replace them.
	Targets int `json:"targets"`
	// Keys is how many keys are copied.
	Keys int64 `json:"keys"`
	// Bytes is the size of one copy of these keys.
	Bytes int64 `json:"bytes"`
	// NodeBytes is about how much more memory a node needs until the switch.
	NodeBytes int64 `json:"nodeBytes"`
	// Refusal says why the copy does not fit in memory or on the disks; omitted if it does.
	Refusal string `json:"refusal,omitempty"`
	// Hint says what to do about the refusal.
	Hint string `json:"hint,omitempty"`
	// Warnings say what to check before the reshard.
	Warnings []string `json:"warnings,omitempty"`
	// Explanation describes the plan in words.
	Explanation string `json:"explanation"`
}

// ReshardStatus is the progress of the reshard that is under way, or else the outcome of the last one.
type ReshardStatus struct {
	// Keyspace is the name of the keyspace.
	Keyspace string `json:"keyspace"`
	// Generation identifies the reshard.
	Generation uint64 `json:"generation"`
	// State is "copying", "releasing" (in a keyspace with owners), "switched" or "aborted".
	State string `json:"state"`
	// InPlace says that the shards were split without a copy. A split below feature level 12 has no recorded times, and reports
	// the time of the keyspace's last change.
	InPlace bool `json:"inPlace,omitempty"`
	// Shards is the number of shards in the new layout, or in the present one after an abort.
	Shards int `json:"shards"`
	// Copied is how many keys have been copied.
	Copied int64 `json:"copied"`
	// Keys is how many keys there are to copy. Writes change it.
	Keys int64 `json:"keys"`
	// Incomplete says that Copied and Keys lack the shards whose leader has not reported.
	Incomplete bool `json:"incomplete,omitempty"`
	// CaughtUp says that only the switch is left.
	CaughtUp bool `json:"caughtUp,omitempty"`
	// Obstacle says what keeps the reshard from going on, if anything.
	Obstacle string `json:"obstacle,omitempty"`
	// Paused is how long writes waited for the switch. It is recorded just after the switch, unless the leader changes then.
	Paused fsm.Duration `json:"paused,omitzero"`
	// Reason says why the cluster aborted the reshard; omitted if a client did.
	Reason string `json:"reason,omitempty"`
	// StartedAt is when the reshard began.
	StartedAt time.Time `json:"startedAt"`
	// EndedAt is when it was switched or aborted.
	EndedAt time.Time `json:"endedAt,omitzero"`
	// Explanation describes the status in words.
	Explanation string `json:"explanation"`
}

// HasEnded reports whether the reshard was switched or aborted.
func (s *ReshardStatus) HasEnded() bool {
	return s.State == fsm.ReshardSwitched || s.State == fsm.ReshardAborted
}

// ReshardKeyspace is [Client.Reshard] for another number of shards.
func (c *Client) ReshardKeyspace(ctx context.Context, keyspace string, shards int, opts ...Option) (*fsm.Keyspace, error) {
	return c.Reshard(ctx, keyspace, ReshardRequest{Shards: shards}, opts...)
}

// Reshard gives a keyspace another layout while it serves. If the result [fsm.Keyspace.IsResharding], the cluster goes
// on by itself, and [Client.ReshardStatus] has the progress. It may be repeated.
func (c *Client) Reshard(ctx context.Context, keyspace string, req ReshardRequest, opts ...Option) (*fsm.Keyspace, error) {
	return c.exchange[fsm.Keyspace](ctx, http.MethodPost, path("keyspaces", keyspace, "reshard"), req, append(opts, unkeyed))
}

// PlanReshard returns what [Client.Reshard] would do.
func (c *Client) PlanReshard(ctx context.Context, keyspace string, req ReshardRequest, opts ...Option) (*ReshardPlan, error) {
	return c.exchange[ReshardPlan](ctx, http.MethodPost, path("keyspaces", keyspace, "reshard", "plan"), req, append(opts, unkeyed))
}

// ReshardStatus reads the reshard that is under way, or else the last one.
func (c *Client) ReshardStatus(ctx context.Context, keyspace string, opts ...Option) (*ReshardStatus, error) {
	return c.get[ReshardStatus](ctx, path("keyspaces", keyspace, "reshard"), opts)
}

// AbortReshard stops a reshard and deletes what it has copied. It changes nothing if none is under way: the result's
// Reshard says how the last one ended.
func (c *Client) AbortReshard(ctx context.Context, keyspace string, opts ...Option) (*fsm.Keyspace, error) {
	return c.exchange[fsm.Keyspace](ctx, http.MethodPost, path("keyspaces", keyspace, "reshard", "abort"), nil, opts)
}
