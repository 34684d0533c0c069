package docker

// UplinkOf returns the port of a bridge that leads out of the machine.
var UplinkOf = uplinkOf

// ContainerName is what the engine calls the container of an instance.
func ContainerName(d *Driver, id string) string { return d.newContainer(id).name }
