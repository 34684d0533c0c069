package cluster

import "sync/atomic"

// role is the part that a node takes in its cluster. A node without a log may be new, or a
// voter that has forgotten its votes and the entries it acknowledged. It stays outside until
// the other nodes no longer count its vote.
//
//	new ──started──► starting
//	  ┌─────────────────┘
//	  ├─logDamaged───► damaged (starts again, once a leader has admitted it)
//	  ├─logEmpty─────► outside ──promises──► promised ──asksItself──► outside
//	  ├─logPartial───► abstaining
//	  └─logComplete──► unconfirmed ──confirmed──► member ──leaves──► leaving ──stays──► member
//
//	outside, promised, abstaining ──admitted──► unconfirmed
//	promised, abstaining, unconfirmed, member, leaving ──distrusted──► restarting
//
// An unconfirmed node has the entries that its log knew to be committed. The newest writes may
// be missing. So it can serve the rows that it has, but cannot say that a row does not exist.
type role int32

const (
	roleNew role = iota
	roleStarting
	roleDamaged
	roleOutside
	roleRestarting
	// From here on, a node exchanges Raft messages.
	roleAbstaining
	// From here on, it votes. A promised node does, because the cluster can have begun
	// without its knowledge.
	rolePromised
	roleUnconfirmed
	roleMember
	roleLeaving
)

// roleEvent is what changes a role.
type roleEvent int

const (
	started     roleEvent = iota
	logDamaged            // the log cannot be used
	logEmpty              // there is no log
	logPartial            // the node stopped while it abstained
	logComplete           // the log has all that the node has acknowledged, or a discardedLog stands in for it
	promises              // the node promises itself to another founder
	asksItself            // it asks the other founders for their promises
	admitted              // the node has founded the cluster, was admitted, or has caught up
	confirmed             // it has applied up to an index that a leader and a quorum have named
	leaves                // it asks for its own removal
	stays                 // its removal has failed
	distrusted            // another node remembers acknowledgements that the log lacks
)

// roleSteps has every change of a role. An event that it does not list changes nothing.
var roleSteps = map[role]map[roleEvent]role{
	roleNew:         {started: roleStarting},
	roleStarting:    {logDamaged: roleDamaged, logEmpty: roleOutside, logPartial: roleAbstaining, logComplete: roleUnconfirmed},
	roleOutside:     {promises: rolePromised, admitted: roleUnconfirmed},
	rolePromised:    {asksItself: roleOutside, admitted: roleUnconfirmed, distrusted: roleRestarting},
	roleAbstaining:  {admitted: roleUnconfirmed, distrusted: roleRestarting},
	roleUnconfirmed: {confirmed: roleMember, distrusted: roleRestarting},
	roleMember:      {leaves: roleLeaving, distrusted: roleRestarting},
	roleLeaving:     {stays: roleMember, distrusted: roleRestarting},
}

func (r role) hears() bool       { return r >= roleAbstaining } // exchanges Raft messages
func (r role) votes() bool       { return r >= rolePromised }
func (r role) isConfirmed() bool { return r >= roleMember }

// lacksLog reports whether the node has no log that it may use.
func (r role) lacksLog() bool { return r == roleDamaged || r == roleOutside }

// seeksAdmission reports whether the node waits to become a member.
func (r role) seeksAdmission() bool { return r < roleUnconfirmed && r != roleRestarting }

// standing holds a node's role, and the identity file, from which the next start learns what
// the log alone cannot tell.
type standing struct {
	now atomic.Int32 // a role
	// damage is why the log is not used. It is set before the role is roleDamaged.
	damage  *damagedError
	waiting atomic.Value // a string: why there is no cluster yet

	storage Storage
	id      atomic.Pointer[identity]
	saving  chan struct{} // a lock whose holder waits for the disk
	stop    <-chan struct{}
}

func newStanding(id identity, storage Storage, stop <-chan struct{}) *standing {
	s := &standing{storage: storage, saving: make(chan struct{}, 1), stop: stop}
	s.id.Store(&id)
	return s
}

func (s *standing) role() role         { return role(s.now.Load()) }
func (s *standing) identity() identity { return *s.id.Load() }

// on changes the role as roleSteps says, and reports whether it did.
func (s *standing) on(e roleEvent) bool {
	for {
		from := s.role()
		to, listed := roleSteps[from][e]
		if !listed || s.now.CompareAndSwap(int32(from), int32(to)) {
			return listed
		}
	}
}

// save changes the identity, in the file first and then in memory.
func (s *standing) save(change func(*identity)) error {
	return s.locked(func() error { return s.write(change) })
}

// saveIf changes the identity if it meets a condition.
func (s *standing) saveIf(holds func(identity) bool, change func(*identity)) error {
	return s.locked(func() error {
		if !holds(s.identity()) {
			return nil
		}
		return s.write(change)
	})
}

// admit gives the node its full part in Raft. It records the entry that admitted it, if there is one, and up to which
// index others remember its former log.
func (s *standing) admit(entry entryID, remembered uint64) error {
	return s.locked(func() error {
		if _, listed := roleSteps[s.role()][admitted]; !listed {
			return nil
		}

		err := s.write(func(id *identity) {
			id.Abstains = false
			id.Admission, id.Since = entry, max(entry.Index, remembered)
		})
		if err == nil {
			s.on(admitted)
		}
		return err
	})
}

func (s *standing) locked(do func() error) error {
	select {
	case s.saving <- struct{}{}:
		defer func() { <-s.saving }()
		return do()
	case <-s.stop:
		return errStopped()
	}
}

func (s *standing) write(change func(*identity)) error {
	next := s.identity()
	change(&next)
	err := next.save(s.storage)
	if err == nil {
		s.id.Store(&next)
	}
	return err
}
