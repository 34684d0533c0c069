package harness

var InstanceCgroups = instanceCgroups
