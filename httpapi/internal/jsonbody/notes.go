package jsonbody

import "github.com/pacelinehq/paceline/fsm"

// requiredOfGroup names the sizes that a group must have, unless the cluster sets them.
func requiredOfGroup(noun any) []string {
	if noun.(*fsm.Group).EveryNode {
		return nil
	}
	return []string{"minSize", "maxSize"}
}

// withStatusFields completes the notes: the status of a kind is read-only, and a kind requires only what its note says.
func withStatusFields(notes map[string]Note) map[string]Note {
	for _, k := range fsm.ResourceKinds() {
		if k.Level == 0 {
			continue
		}

		n := notes[k.Type.Name()]
		n.ReadOnly = append(n.ReadOnly, k.Status...)
		n.Required = append([]string{}, n.Required...)
		notes[k.Type.Name()] = n
	}
	return notes
}

// Note has the facts about a type that Go cannot express: which fields the server sets, which ones a request must have, and
// which values a field accepts.
type Note struct {
	ReadOnly, Required []string
	Enums              map[string][]any
	// defaulted fields may be left out, but a description that was read always has them.
	defaulted []string
	// requires names the fields that are required because of what the others say.
	requires func(noun any) []string
}

// Notes holds the [Note] of each type, by its name. It is never changed.
var Notes = withStatusFields(map[string]Note{
	"Template": {ReadOnly: []string{"version"}, defaulted: []string{"driver"}},
	"Group":    {Required: []string{"template"}, defaulted: []string{"minSize", "maxSize"}, requires: requiredOfGroup},
	"Policy": {requires: requiredOfPolicy,
		Enums: map[string][]any{
			"operator":       {"greater", "less", "greater_equal", "less_equal"},
			"direction":      {"up", "down"},
			"adjustmentType": {"absolute", "percentage"},
			"type":           {"step", "target", "predictive", "schedule"},
			"mode":           {"on", "off", "shadow"},
		}},
	"Keyspace":           {ReadOnly: []string{"staged"}},
	"ACMESettings":       {Required: []string{"directory"}},
	"Description":        {Required: []string{"kind", "name", "fields"}},
	"MoveVolumeRequest":  {Required: []string{"node"}},
	"AdoptVolumeRequest": {Required: []string{"node"}},
	"Fallback":           {Required: []string{"size"}},
	"Step":               {Required: []string{"threshold", "adjustment"}},
	"HealthCheck":        {Enums: map[string][]any{"type": {"none", "http", "tcp", "grpc", "exec", "ttl"}}},
	"Stop":               {Enums: map[string][]any{"signal": {"TERM", "INT", "QUIT", "HUP", "USR1", "USR2", "WINCH", "KILL"}}},
	"Service":            {Enums: map[string][]any{"instanceProtocol": {fsm.InstanceHTTP1, fsm.InstanceH2C}}},
	"ServiceEndpoint":    {Enums: map[string][]any{"health": {"unknown", "healthy", "unhealthy"}}},
	"Job":                {Required: []string{"reduce"}, Enums: map[string][]any{"reduce": {"count", "sum", "min", "max", "avg", "top", "collect"}}},
	"MetricSample":       {Required: []string{"metric", "value"}},
	"MetricsRequest":     {Required: []string{"samples"}},
	"ScaleRequest":       {Required: []string{"desired"}},
	"Node":               {Enums: map[string][]any{"state": {"ready", "draining", "down"}}},
	"Notifier": {Required: []string{"urlSecret"},
		Enums: map[string][]any{"format": {"json", "slack"}, "minSeverity": {"warning", "problem"}}},
	"Cron":              {Required: []string{"at", "command"}},
	"BackupSchedule":    {Required: []string{"at"}},
	"NodePool":          {Required: []string{"provider", "max", "resources"}, defaulted: []string{"min"}},
	"PoolMachine":       {Enums: map[string][]any{"state": {"requested", "created", "joined", "draining", "deleting", "deleted"}}},
	"CronResult":        {Enums: map[string][]any{"outcome": {"succeeded", "failed", "unknown", "missed", "skipped", "canceled"}}},
	"Certificate":       {Enums: map[string][]any{"state": {"pending", "failed", "valid", "expiring", "expired", "unused"}}},
	"Volume":            {Enums: map[string][]any{"state": {"pending", "creating", "ready", "detached", "unused", "moving", "node_down", "missing", "deleted", "unknown"}}},
	"VolumeCopy":        {Enums: map[string][]any{"state": {"retired", "deleting", "unknown"}}},
	"VolumeMove":        {Enums: map[string][]any{"phase": {"copying", "waiting", "frozen", "failed"}}},
	"VolumeUse":         {Enums: map[string][]any{"writes": {"unchecked", "found", "unknown"}}},
	"RolloutWatch":      {Enums: map[string][]any{"state": {"watching", "comparing", "passed", "rolled_back", "reported", "ended"}}},
	"Instance":          instanceNote,
	"ProtectedInstance": instanceNote,
})

var instanceNote = Note{Enums: map[string][]any{
	"health": {"unknown", "healthy", "unhealthy"},
	"state":  {"planned", "starting", "running", "draining", "stopping", "stopped", "failed", "lost"},
}}

// requiredOfPolicy names the fields that a policy of its type must have.
func requiredOfPolicy(noun any) []string {
	switch p := noun.(*fsm.Policy); {
	case p.Type == "" && (p.Target != 0 || p.Schedule != nil):
		return nil // the type is missing, which its own rules say
	case p.IsStep():
		return []string{"metric", "operator", "threshold", "direction", "adjustment"}
	case p.TracksLoad():
		return []string{"metric", "target"}
	}
	return nil
}
