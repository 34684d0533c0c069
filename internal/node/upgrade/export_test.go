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

// Words are the constants that versions share.
var Words = []string{
	takeOverFlag, socketFile, pathUpgrade, pathReady, pathReport, pathPropose,
	kindHello, kindSocket, kindStart, kindReady, kindCommit, kindDone, kindOutput,
}

// WrittenFile is writtenFile.
var WrittenFile = writtenFile
