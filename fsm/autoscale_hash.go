package fsm

// Values of [Observation.Hash], besides the key of the balancer "hash".
const (
	HashOfAddress = "address"
	HashOfSession = "session"
	HashOfShard   = "shard"
)

// Hash returns the value of [Observation.Hash] for a service, which may be nil. A bounded load ties nothing, because
// the requests of a busy instance spill over.
func (s *Service) Hash() string {
	switch {
	case s == nil || s.Stickiness.Strategy == StickyTable:
		return ""
	case s.RouteByShard != nil:
		return HashOfShard
	case s.Stickiness.Strategy == StickyHash:
		return HashOfSession
	case s.Balancer.BoundedLoadPercent != 0:
		return ""
	case s.Balancer.Policy == BalanceIPHash:
		return HashOfAddress
	}
	return s.Balancer.HashOn
}

// CountsResponses reports whether the proxies see the responses of a service, which may be nil.
func (s *Service) CountsResponses() bool { return s != nil && !s.hasTCP() }
