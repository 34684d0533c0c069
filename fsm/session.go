package fsm

import (
	"iter"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm/affinity"
)

// SessionCommand is a command of package affinity as a [Command]. The log has the inner one.
type SessionCommand struct{ affinity.Command }

// OnSessions makes a command about sessions one that can be proposed.
func OnSessions(c affinity.Command) Command { return SessionCommand{c} }

// Apply implements [Command].
func (c SessionCommand) Apply(tx *Tx) (any, error) {
	sessions := tx.sessions()
	value, err := c.Command.Apply(sessions)
	tx.created = sessions.Created
	return value, err
}

// sessionEntry is [entry] for a command of package affinity.
func sessionEntry[C affinity.Command]() commandEntry {
	var zero C
	return commandEntry{name: zero.Name(), decode: func(body []byte, _ Command) (Command, error) {
		c := any(new(C)).(affinity.Command) // a pointer, which needs no copy
		return SessionCommand{c}, decodeJSON(body, c)
	}}
}

func (tx *Tx) sessions() *affinity.Tx {
	return &affinity.Tx{
		Store: &tx.State.Sessions, Journal: tx.journal(), Cluster: sessionCluster{tx}, Now: tx.Meta.Time,
		IsLasting: tx.Level() >= LevelApplications,
	}
}

// sessionCluster is a transaction as an [affinity.Cluster].
type sessionCluster struct{ *Tx }

// Fleet implements [affinity.Cluster].
func (c sessionCluster) Fleet(group string) affinity.Fleet {
	return &sessionFleet{c.Tx, group, c.TrafficSplit(group)}
}

// CheckRevision implements [affinity.Cluster].
func (c sessionCluster) CheckRevision(noun, key string, want *uint64, have uint64) error {
	return c.checkRevision(noun, key, want, have)
}

// SessionTTL returns how long a group remembers an unused session. It refuses a group that does
// not exist, and one whose service has another strategy, unless that is "".
func (s *State) SessionTTL(group, strategy string) (time.Duration, error) {
	g, err := s.Groups.Lookup(group)
	if err != nil {
		return 0, err
	}
	var have Stickiness
	if g.Service != nil {
		have = g.Service.Stickiness
	}
	if strategy != "" && have.Strategy != strategy {
		return 0, Errorf(Conflict, "group", group, "has no service whose sessions are %s", strategy).
			WithHint("set service.stickiness.strategy of the group to %q", strategy)
	}
	return have.TTL.Or(defaultSessionTTL).Std(), nil
}

// Session returns a session of a group.
func (s *State) Session(group string, key [16]byte) (affinity.SessionView, bool) {
	return s.Sessions.Of(group).Get(key, s.ownerServes)
}

// SessionsFrom yields the sessions of a group whose key is from or greater, in
// the order of their keys.
func (s *State) SessionsFrom(group string, from [16]byte) iter.Seq2[[16]byte, affinity.SessionView] {
	return s.Sessions.Of(group).From(from, s.ownerServes)
}

// SessionStats returns the statistics of a group, all zero when it has no
// sessions.
func (s *State) SessionStats(group string) affinity.SessionStats {
	return s.Sessions.Of(group).Stats(s.ownerServes)
}

// ownerServes reports whether an incarnation of an instance still serves.
func (s *State) ownerServes(o affinity.Owner) bool {
	i, _ := s.Instances.Get(o.Instance)
	e, serves := i.Endpoint()
	return serves && e.Incarnation == o.Incarnation
}

// SessionTakers returns the instances of a group that get new sessions: those that
// run and are healthy, or, when there is none, those that run and have not been
// checked yet. An instance that fails its checks never gets a session to keep: the
// proxies can still send it a request that has nowhere else to go.
// During a split they are those of the main pool.
func (s *State) SessionTakers(group string) []*Instance {
	return s.SessionTakersIn(group, s.TrafficSplit(group).Main())
}

// SessionTakersIn is [State.SessionTakers] for the sessions that are meant for a pool.
func (s *State) SessionTakersIn(group string, want Pool) []*Instance {
	list, split := s.serving(group), s.TrafficSplit(group)
	if slices.ContainsFunc(list, s.IsOnDownNode) && slices.ContainsFunc(list, s.servesOnNodeThatIsUp) {
		list = slices.DeleteFunc(list, s.IsOnDownNode)
	}

	takes := takers(list)
	var pools [NumPools][]*Instance
	for _, i := range list {
		if p := split.PoolOf(i); takes(i) {
			pools[p] = append(pools[p], i)
		}
	}
	return pools[split.Resolve(want, func(p Pool) bool { return len(pools[p]) > 0 })]
}

// serving returns the instances of a group that have begun to serve and not ended.
func (s *State) serving(group string) (list []*Instance) {
	for _, i := range s.InstancesOf(group) {
		if _, serves := i.Endpoint(); serves {
			list = append(list, i)
		}
	}
	return list
}

// takers tells which of those that serve are [State.SessionTakers].
func takers(living []*Instance) func(*Instance) bool {
	want := Unknown
	if slices.ContainsFunc(living, (*Instance).GetsTraffic) {
		want = Healthy
	}
	return func(i *Instance) bool { return i.State == Running && i.Health == want && i.Traffic != CheckFailing }
}

// sessionFleet is the instances of a group, as the [affinity.Fleet] of one command.
type sessionFleet struct {
	tx    *Tx
	group string
	split TrafficSplit
}

// Version implements [affinity.Fleet].
func (f *sessionFleet) Version() uint64 { return f.tx.Instances.Digest() + f.tx.outgoingVersion() }

// Outgoing tells package affinity which instances sessions avoid. Below [LevelApplications] they avoid none.
func (f *sessionFleet) Outgoing() map[string]bool {
	if f.tx.Level() < LevelApplications {
		return nil
	}
	return f.tx.OutgoingInstances(f.group)
}

// Avoidances implements [affinity.Fleet].
func (f *sessionFleet) Avoidances() map[string]time.Time { return f.tx.Avoidances(f.group) }

// Serving implements [affinity.Fleet].
func (f *sessionFleet) Serving() iter.Seq2[affinity.Owner, bool] {
	return func(yield func(affinity.Owner, bool) bool) {
		list := f.tx.serving(f.group)
		takes := takers(list)
		for _, i := range list {
			if !yield(affinity.Owner{Instance: i.ID, Incarnation: i.Incarnation}, takes(i)) {
				return
			}
		}
	}
}

// PoolOf implements [affinity.Fleet].
func (f *sessionFleet) PoolOf(instance string) int {
	if f.split.IsZero() {
		return int(PoolStable)
	}
	i, _ := f.tx.Instances.Get(instance)
	return int(f.split.PoolOf(i))
}

// PoolFor implements [affinity.Fleet]. New sessions follow the shares; orphaned ones go to the main pool.
func (f *sessionFleet) PoolFor(isNew bool, nth uint64, open [NumPools]bool) int {
	want := f.split.Main()
	if isNew && f.split.IsJudged() {
		want = f.split.PoolAt(SequencePoint(nth))
	}
	return int(f.split.Resolve(want, func(p Pool) bool { return open[p] }))
}
