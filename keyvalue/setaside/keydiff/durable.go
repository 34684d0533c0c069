package keydiff

import (
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// decodeDurable puts the durable keys together. A key has the numbers of its head.
func decodeDurable(list []*replica.Entry) side {
	s := side{keys: map[string]*version{}, floors: map[string]replica.Number{}}
	byKey := map[string][]*replica.Entry{}
	for _, e := range list {
		key, role := entries.RoleOf(e.Key)
		byKey[key] = append(byKey[key], e)
		switch role {
		case entries.HeadRole:
			s.keys[key] = versionOf(e)
		case entries.FloorRole:
			s.floors[e.Key] = e.Number
		}
	}

	for key, v := range s.keys {
		v.assemble(byKey[key])
	}
	return s
}

// assemble fills in the content of a durable key from its entries.
func (v *version) assemble(list []*replica.Entry) {
	var g entries.Gatherer
	for _, e := range list {
		if !e.Deleted {
			g.Add(e.Key, e.Value)
		}
	}

	err := g.Flush(func(w *durablekeys.Whole) error {
		v.content = &client.SetAsideVersion{Revision: w.Revision, Alarm: w.Alarm}
		for _, value := range w.Values {
			v.content.Values = append(v.content.Values, client.DurableValue{Name: value.Name, JSON: string(value.JSON)})
		}
		for _, e := range w.Index {
			v.content.Index = append(v.content.Index, client.IndexEntry{Index: e.Index, At: string(e.At), JSON: string(e.Body)})
		}
		return nil
	})
	if err != nil {
		v.isTorn = true
		v.content = &client.SetAsideVersion{Revision: revisionIn(list)}
	}
}

// revisionIn returns the revision in the head among a key's entries, or 0 if it cannot be decoded.
func revisionIn(list []*replica.Entry) uint64 {
	for _, e := range list {
		if _, role := entries.RoleOf(e.Key); role == entries.HeadRole {
			summary, _ := entries.Summarize(e.Key, []byte(e.Value))
			return summary.Revision
		}
	}
	return 0
}

// floorOf returns the number of the floor of a durable key's slot; 0 if none of the slot's keys was ever emptied.
func (s side) floorOf(key string) replica.Number { return s.floors[entries.FloorName(key)] }
