package docker

// UplinkOf returns the port of a bridge that leads out of the machine.
var UplinkOf = uplinkOf
