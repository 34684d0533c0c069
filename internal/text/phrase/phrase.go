// Package phrase has the words that one part of Paceline writes into the state, and by which another part recognizes a
// situation. Nodes of other releases write and read them too, so they must not be reworded.
package phrase

// AddressMissing is part of the reason of an instance whose node cannot listen on its instance address.
const AddressMissing = "does not have the address"

// PortTaken is part of the reason of an instance that was stopped because a process outside it listened on its port.
const PortTaken = "another program listens on its port"

// NotAllowed is part of the reason of an instance whose command its node may not run.
const NotAllowed = "is not on this node's list of allowed executables"

// NoFreePort is part of the reason of an instance whose node has given away all its instance ports.
const NoFreePort = "no free port in the range"

// ListensElsewhere is part of the reason of an instance whose check was refused, before the addresses on which it listens.
const ListensElsewhere = "the program listens on"

// LeftProcesses is part of the reason of an instance whose first process exited with status 0 before its children.
const LeftProcesses = "left processes in the background"

// UnusedMetric is part of the problem of a missing metric, if another one arrives in its place.
const UnusedMetric = "which no policy uses"

// Protected is part of what a rollout waits for while a protected instance holds it up.
func Protected(instance string) string { return "instance " + instance + " is protected" }
