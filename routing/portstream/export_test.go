package portstream

// MaxHandshakes is the most handshakes at once with one node.
const MaxHandshakes = maxHandshakes

// LoopbackPair returns the two ends of a new connection.
var LoopbackPair = loopbackPair

// NumOpen returns the number of streams that count against the node's limits.
func (s *Streams) NumOpen() int { return s.numOpen() }

// LimitToOne lowers the limit with a name to one stream. It must be called before the first stream.
func (s *Streams) LimitToOne(name string) {
	for _, l := range []*limit{&s.accepted, &s.perInstance, &s.dialled} {
		if l.name == name {
			l.max = 1
		}
	}
}

// NumCarried returns the number of connections in the node's sessions.
func (s *Sessions) NumCarried() int64 { return s.carried.Load() }

// CarryOnlyOne lowers their limit to one. It must be called before the first connection.
func (s *Sessions) CarryOnlyOne() { s.maxCarried = 1 }
