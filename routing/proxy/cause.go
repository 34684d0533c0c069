package proxy

// Cause is why a request has failed.
type Cause uint8

const (
	_ Cause = iota
	// The proxy counts these causes when it answers with a status of class 5xx itself.
	causeNoInstance
	causeNoConnection
	causeTimeout
	causeBroken
	causeConnectionLimit
	causeNoQuorum
	// These follow from other counters, so that an instance's answer costs nothing more.
	causeInstance
	causeUnanswered
	causeRateLimit
	// causeDisk is counted by the proxy, as the first ones are.
	causeDisk
	causePasswords
	numCauses
)

// String returns the name of the cause in the API.
func (c Cause) String() string {
	return [numCauses]string{
		"", "no_instance", "no_connection", "timeout", "broken", "connection_limit", "no_quorum", "instance_5xx", "unanswered", "rate_limit", "buffer_disk",
		"no_passwords",
	}[c]
}

// failuresByCause returns how many requests to a service have failed.
func failuresByCause(s *service) (out [numCauses]uint64) {
	// A cause is counted before its status and read after it. The rest can therefore be too
	// small for a moment, but never too large: its maximum blames no instance wrongly.
	rest := s.stats.codes[5].Load()
	for c := causeNoInstance; c < numCauses; c++ {
		if causeInstance <= c && c <= causeRateLimit {
			continue
		}
		out[c] = s.events.failed[c].Load()
		rest -= min(rest, out[c])
	}
	out[causeInstance] = max(rest, s.events.failed[causeInstance].Load())
	s.events.failed[causeInstance].Store(out[causeInstance])
	out[causeUnanswered], out[causeRateLimit] = s.stats.codes[0].Load(), s.events.rateLimited.Load()
	return out
}
