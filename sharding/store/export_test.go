package store

import "github.com/pacelinehq/paceline/sharding/replica"

// Addressed is a waiting request, with the node that seemed to lead its shard.
type Addressed struct {
	Shard replica.ID
	Node  string
}

// PlacesByNode returns the places of the requests that each node gets.
func PlacesByNode(requests []Addressed) map[string][]int {
	var list []*request
	var out []reply
	for _, r := range requests {
		list = append(list, &request{id: r.Shard, node: r.Node})
		out = append(out, reply{err: errWaits})
	}
	return placesByNode(list, out)
}
