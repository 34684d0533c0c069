package client

import "time"

// The places in which a [Verdict] finds the cause of slow or failing requests.
const (
	PlaceInstance   = "instance"
	PlaceNode       = "node"
	PlaceKey        = "key"
	PlaceStorage    = "storage"
	PlaceDependency = "dependency"
	PlaceDeploy     = "deploy"
	PlaceTiedLoad   = "tied_load"
	PlaceLoad       = "load"
	PlaceProgram    = "program"
	PlaceOutside    = "outside"
)

// Verdict compares a group's instances with each other, and the group with its recent past.
type Verdict struct {
	// Symptom says how requests are slow, wait or fail. It is absent if they do none of that, and so are the fields up to Since.
	Symptom string `json:"symptom,omitempty"`
	// Place is the smallest part that explains the symptom: instance, node, key, storage, dependency, deploy, tied_load, load,
	// program or outside. It is absent if the measurements do not show that.
	Place string `json:"place,omitempty"`
	// Cause describes that part, and Hint says what to do about it.
	Cause string `json:"cause,omitempty"`
	Hint  string `json:"hint,omitempty"`
	// Instances has the IDs of the instances that differ from the others, the worst first.
	Instances []string `json:"instances,omitempty"`
	// CapacityHelps is true if more instances would probably relieve the symptom.
	CapacityHelps bool `json:"capacityHelps,omitempty"`
	// Since is when the symptom began.
	Since time.Time `json:"since,omitzero"`
	// Rows has the group's work of the last minute.
	Rows []VerdictRow `json:"rows,omitempty"`
	// Resources has what its instances use.
	Resources []ResourceUse `json:"resources,omitempty"`
}

// VerdictRow is one part of a group's work.
type VerdictRow struct {
	// Kind is request, or another kind of turn, such as alarm or task.
	Kind string `json:"kind"`
	// Stage is queue, program, commit, or asking:GROUP for the wait for that group's answers. It is absent for the whole time that a client waits.
	Stage string `json:"stage,omitempty"`
	// Instance and Node are set if the row has only the work of one instance.
	Instance string `json:"instance,omitempty"`
	Node     string `json:"node,omitempty"`
	// Count includes the Errors.
	Count  uint64 `json:"count"`
	Errors uint64 `json:"errors,omitempty"`
	// TypicalMs is the geometric mean of the successes' times, and UsualMs that of the recent past. Each is absent if it is unknown.
	TypicalMs float64 `json:"typicalMs,omitempty"`
	UsualMs   float64 `json:"usualMs,omitempty"`
}

// The resources of a [ResourceUse].
const (
	ResourceCPU         = "CPU"
	ResourceMemory      = "memory"
	ResourceDescriptors = "file descriptors"
	ResourceDisk        = "disk space"
)

// ResourceUse is how much of a resource an instance or a machine uses.
type ResourceUse struct {
	// Instance is absent for a machine.
	Instance string `json:"instance,omitempty"`
	// Resource is CPU, memory, file descriptors or disk space.
	Resource string `json:"resource"`
	// Used and Limit are in percent for CPU, and in bytes for memory and disk space.
	Used  int64 `json:"used"`
	Limit int64 `json:"limit"`
	// FullInSeconds is when the limit will be reached. It is absent unless the use rises steadily, and that will be soon.
	FullInSeconds int64 `json:"fullInSeconds,omitempty"`
	// Near is true if the use meets the thresholds of instance_limit_near, or exceeds 80 % while the group has a symptom.
	Near bool `json:"near,omitempty"`
}

// RulesOutCapacity reports whether the verdict has located a cause that more instances would not relieve.
func (v *Verdict) RulesOutCapacity() bool {
	return v != nil && v.Symptom != "" && v.Place != "" && !v.CapacityHelps
}
