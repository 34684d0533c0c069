package fsm

import "slices"

// MaxDatabase is the highest Redis database number that a keyspace can have.
const MaxDatabase = 255

// DatabaseNumber returns the number that selects the keyspace at the Redis port; 0 if it has none.
func (k *Keyspace) DatabaseNumber() int {
	if k == nil || k.Database == nil {
		return 0
	}
	return *k.Database
}

// KeyspaceOfDatabase returns the keyspace that has a Redis database number.
func (s *State) KeyspaceOfDatabase(number int) (*Keyspace, bool) {
	for _, k := range s.Keyspaces.All() {
		if number != 0 && k.DatabaseNumber() == number {
			return k, true
		}
	}
	return nil, false
}

func (k *Keyspace) validateDatabase(f *fieldErrors) {
	number := k.DatabaseNumber()
	f.check(number >= 0 && number <= MaxDatabase, "database", "must be between 1 and %d, or 0 for none", MaxDatabase)
	f.check(number == 0 || k.IsStored(), "database", "is for keyspaces without owners")
}

// assignDatabase settles the database number of a keyspace that is being written. old is nil for a new one.
// The numbers are shared by all teams, so only admins change them.
func (tx *Tx) assignDatabase(k, old *Keyspace) error {
	if k.Database == nil && old != nil {
		k.Database = old.Database
	}
	number := k.DatabaseNumber()
	if number == 0 {
		k.Database = nil
	}
	if number == old.DatabaseNumber() {
		return nil
	}

	if role := tx.callerRole(); role != RoleAdmin {
		return Errorf(Forbidden, "keyspace", k.Name, "changing its database number requires role %s, but the token has role %s", RoleAdmin, role)
	}
	if other, taken := tx.KeyspaceOfDatabase(number); taken {
		return Errorf(Conflict, "keyspace", k.Name, "cannot be database %d, because keyspace %s is", number, other.Name).
			WithHint("choose another number, or free this one: `paceline keyspace update %s --database 0`", other.Name)
	}
	return nil
}

// callerRole returns the role of whoever sent the command. A token from a node's token file has no row, and acts
// under the name of its role. The cluster's own commands count as an admin's.
func (tx *Tx) callerRole() string {
	switch {
	case tx.caller != nil:
		return tx.caller.Role
	case slices.Contains(roles, tx.Meta.Actor):
		return tx.Meta.Actor
	}
	return RoleAdmin
}

// hasOneShard reports whether a keyspace uses the exception to the least number of shards, which makes all of its
// transactions atomic.
func (k *Keyspace) hasOneShard() bool {
	return k.Shards == 1 && k.IsStored() && k.Strategy == ByHash
}
