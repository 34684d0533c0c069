package proxy

// failureCause is why a request has failed.
type failureCause uint8

const (
	_ failureCause = iota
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
func (c failureCause) String() string {
	return [numCauses]string{
		"", "no_instance", "no_connection", "timeout", "broken", "connection_limit", "no_quorum", "instance_5xx", "unanswered", "rate_limit", "buffer_disk",
		"no_passwords",
	}[c]
}
