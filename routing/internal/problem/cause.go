package problem

// Cause is why a request has failed.
type Cause uint8

// The causes. Their numbers are indexes in released arrays, so a new one goes last.
const (
	_ Cause = iota
	// The proxy counts these causes when it responds with a status of class 5xx itself.
	CauseNoInstance
	CauseNoConnection
	CauseTimeout
	CauseBroken
	CauseConnectionLimit
	CauseNoQuorum
	// These follow from other counters, so that an instance's response costs nothing more.
	CauseInstance
	CauseUnanswered
	CauseRateLimit
	// CauseDisk is counted by the proxy, as the first ones are.
	CauseDisk
	CausePasswords
	// CauseNoTurn is for a turn that has waited in vain for its key's queue, storage or owner.
	CauseNoTurn
	CauseStorageFull
	// CauseNoAnswer is for a turn whose question to another key has failed.
	CauseNoAnswer
	NumCauses
)

// String returns the name of the cause in the API.
func (c Cause) String() string {
	return [NumCauses]string{
		"", "no_instance", "no_connection", "timeout", "broken", "connection_limit", "no_quorum", "instance_5xx", "unanswered", "rate_limit", "buffer_disk",
		"no_passwords", "no_turn", "storage_full", "no_answer",
	}[c]
}
