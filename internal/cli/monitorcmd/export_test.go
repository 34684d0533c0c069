package monitorcmd

// StateWithConditions is the STATE column of the node table.
var StateWithConditions = stateWithConditions
