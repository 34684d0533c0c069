package monitorcmd

// StateWithConditions is the STATE column of the node table.
var StateWithConditions = stateWithConditions

// WriteFindings writes the beginning of a status.
var WriteFindings = writeFindings
