package fsm

// A keyspace is of one of four kinds, which follow from its fields Owners and Durable:
//
//	               IsStored                HasOwners
//	not IsDurable  the key-value store     a map of an application's own shards
//	IsDurable      IsDurableData           IsDurableMap

// IsStored reports whether the nodes store the keyspace's data. Otherwise it has owners.
func (k *Keyspace) IsStored() bool { return k.Owners == "" }

// HasOwners reports whether the instances of a group own the keyspace's shards. The nodes store no data for it.
func (k *Keyspace) HasOwners() bool { return k.Owners != "" }

// IsDurable reports whether the keyspace is one of the two that a group with durable keys has.
func (k *Keyspace) IsDurable() bool { return k.Durable != "" }

// IsDurableMap reports whether the keyspace assigns a group's durable keys to its instances.
func (k *Keyspace) IsDurableMap() bool { return k.IsDurable() && k.HasOwners() }

// IsDurableData reports whether the keyspace stores a group's durable keys.
func (k *Keyspace) IsDurableData() bool { return k.IsDurable() && k.IsStored() }
