package api

import "time"

// CheckScopeOfPath refuses an empty name in the path, which would widen a suspension to all groups or policies.
func CheckScopeOfPath(c *Call) error {
	for _, p := range c.gin.Params {
		if p.Value == "" {
			return c.s.errUnknownPath(c.gin.Request.URL.Path)
		}
	}
	return nil
}

// ScaleOnParam gives a group the default set of policies.
var ScaleOnParam = Param{Name: "scaleOn", Kind: "string", Doc: "A metric and the capacity per instance, such as requests=100. Gives the group the default set of policies."}

// The part of Consul's API by which programs find services. It is read only:
// a program that would register with Consul is an instance here, and the cluster knows
// of it anyway.

// headerConsulToken is where Consul's clients put their token.
const headerConsulToken = "X-Consul-Token"

// consulParams are those of every read of Consul's. Parameters that would
// narrow the response and are not served are refused, as unknown ones are.
var consulParams = []Param{
	{Name: "index", Kind: "integer", Doc: "Block until X-Consul-Index exceeds this value or wait elapses."},
	{Name: "wait", Kind: "string", Doc: "How long to block: 5m by default, at most 10m."},
	{Name: "stale", Kind: "boolean", Doc: "Read this node's local state (the default)."},
	{Name: "consistent", Kind: "boolean", Doc: "Linearizable."},
	{Name: "cached", Kind: "boolean", Doc: "Ignored; this node's local state acts as the cache."},
	{Name: "dc", Kind: "string", Doc: "Ignored; there is one datacenter."},
	{Name: "near", Kind: "string", Doc: "Ignored; results are in no particular order."},
}

// RolloutReason is the parameter of every write that can start a rollout.
var RolloutReason = Param{Name: "reason", Kind: "string", Doc: "The reason, shown in the rollout."}

// SinceParam lets a reader fetch only what is new. It is never changed.
var SinceParam = Param{Name: "since", Kind: "integer", IsTime: true, Doc: "Only data after this time, in Unix milliseconds."}

// Since is the time of the parameter; zero without one.
func (q Query) Since() time.Time {
	if q.Get(SinceParam.Name) == "" {
		return time.Time{}
	}
	return time.UnixMilli(q.Number64(SinceParam.Name))
}

// AdoptDataParam lets a write create a group over the data of a deleted one.
var AdoptDataParam = Param{Name: "adoptData", Kind: "boolean",
	Doc: "Let a new group use the durable keys, tasks and volumes that a deleted group of its name has left, as --adopt-data does."}

// ChangeVolumesParam lets a write drop or remount a volume.
var ChangeVolumesParam = Param{Name: "changeVolumes", Kind: "boolean",
	Doc: "Allow a version that drops or remounts a volume, as --change-volumes does. No data is deleted."}
