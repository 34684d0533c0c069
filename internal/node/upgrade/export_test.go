package upgrade

// Protocol has a value of each type that versions exchange.
type Protocol struct {
	Request   Request
	Events    []event
	Readiness readiness
	Report    report
	Reply     reply
	Proposal  proposal
	Proposed  proposed
	Messages  []message
}

// WrittenFile is writtenFile.
var WrittenFile = writtenFile
