package fsm

import (
	"cmp"
	"fmt"
	"math"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"time"
	"unicode/utf8"
)

// SampleCommand is the command of the built-in sample application: the
// node's own binary, allowed everywhere.
const SampleCommand = "@sample"

// Template says what an instance is. Each version is immutable: a change
// makes the next version, and instances keep the one they were launched from.
type Template struct {
	Name    string `json:"name"`
	Version int    `json:"version"`

	// Driver runs the instances: "process" or another driver of the nodes.
	Driver string `json:"driver"`
	// Artifact is the digest of uploaded files that the instances get: "sha256:" and 64 hex digits.
	Artifact string `json:"artifact,omitempty"`
	// Command is a relative path in the artifact, an absolute path on the node's allow-list, or "@sample".
	Command string `json:"command,omitempty"`
	// Args are the arguments of the command. $PORT and ${PORT} in them become the
	// port of the instance; nothing else is expanded.
	Args []string `json:"args,omitempty"`
	// RunFirst runs once in each group before the first launch of this version, as a migration does.
	RunFirst *RunSpec `json:"runFirst,omitempty"`
	// Image is what a container or a machine runs. For the driver docker, which it makes the default, the API adds the tag's digest.
	Image string `json:"image,omitempty"`
	// InstanceType is for drivers that offer several.
	InstanceType string    `json:"instanceType,omitempty"`
	Resources    Resources `json:"resources,omitzero"`
	// Environment is added to the few variables that every instance gets. Readers
	// below role operator get null for its values; no write takes null.
	Environment map[string]string `json:"environment,omitempty"`
	// Secrets are what the instance gets beside it, by the name of the variable or file.
	Secrets     map[string]SecretUse `json:"secrets,omitempty"`
	HealthCheck *HealthCheck         `json:"healthCheck,omitempty"`
	Stop        *Stop                `json:"stop,omitempty"`
	Networking  *Networking          `json:"networking,omitempty"`
	// SecurityGroups are the networks of a container, or what the provisioner gives a machine.
	SecurityGroups []string `json:"securityGroups,omitempty"`
	// UserData is handed to drivers that take it.
	UserData string            `json:"userData,omitempty"`
	Labels   map[string]string `json:"labels,omitempty"`
	// PricePerHour is what one instance costs, for reports.
	PricePerHour float64 `json:"pricePerHour,omitempty"`
	// AllowedEnv names the variables in the environment that make programs load
	// code, and that the node which took this version allowed.
	AllowedEnv []string `json:"allowedEnv,omitempty"`

	CreatedAt time.Time `json:"createdAt"`
	Revision  uint64    `json:"revision"`
}

// Resources is what one instance may use, or what one node offers.
type Resources struct {
	// CPU is in cores; 0.5 is half a core. 0 in a template means unlimited
	// and reserves nothing.
	CPU float64 `json:"cpu,omitempty"`
	// MemoryMiB is in MiB; 0 in a template means unlimited.
	MemoryMiB int64 `json:"memoryMiB,omitempty"`
	// StorageGiB is in GiB; only provisioners and some Docker engines enforce it.
	StorageGiB int64 `json:"storageGiB,omitempty"`
}

// HealthCheck says how an instance shows that it can serve.
type HealthCheck struct {
	// Type is "http", "tcp", "grpc", "exec", "ttl" or "none".
	Type string `json:"type"`
	// Path is requested by an http check; 2xx and 3xx are healthy.
	Path string `json:"path,omitempty"`
	// Service is what a grpc check asks for (grpc.health.v1); the default is
	// the whole server. SERVING is healthy.
	Service string `json:"service,omitempty"`
	// Port overrides the instance's port.
	Port int `json:"port,omitempty"`
	// Command is run by an exec check, argv without a shell, on the node's
	// allow-list; exit status 0 is healthy.
	Command []string `json:"command,omitempty"`
	// TTL is how long a heartbeat of a ttl check counts. The instance sends it
	// to PUT /v1/instances/{id}/health of any node.
	TTL      Duration `json:"ttl,omitzero"`
	Interval Duration `json:"interval,omitzero"`
	Timeout  Duration `json:"timeout,omitzero"`
	// Rise and Fall are how many answers in a row change the health.
	Rise int `json:"rise,omitempty"`
	Fall int `json:"fall,omitempty"`
	// Grace is how long after its start an instance may be not healthy yet.
	Grace Duration `json:"grace,omitzero"`
}

// Stop says how an instance is ended: no new work for Grace, then Signal,
// then KILL after Timeout.
type Stop struct {
	// Signal is "TERM" (the default), "INT", "QUIT" or "HUP".
	Signal string `json:"signal,omitempty"`
	// Grace is the time between draining and the signal.
	Grace Duration `json:"grace,omitzero"`
	// Timeout is the time between the signal and KILL.
	Timeout Duration `json:"timeout,omitzero"`
}

// Networking says on which address an instance listens.
type Networking struct {
	// Port is a fixed port; 0 lets the node choose a free one, which is the
	// only choice when a node may run two instances of the template.
	Port int `json:"port,omitempty"`
}

// Health check types.
const (
	CheckNone = "none"
	CheckHTTP = "http"
	CheckTCP  = "tcp"
	CheckGRPC = "grpc"
	CheckExec = "exec"
	CheckTTL  = "ttl"
)

var templateTable = tableSpec[Template]{
	Name: TableTemplates, Noun: "template", Encoded: true,
	Key: func(t *Template) string { return t.Name },
}

func (t *Template) revision() *uint64 { return &t.Revision }

// templateVersionTable keeps superseded versions while something uses them, and
// from [LevelTruth] on the newest keptVersions that were used, to go back to.
// The current version stands in templateTable only.
var templateVersionTable = tableSpec[Template]{
	Name: "templateVersions", Noun: "template version", Encoded: true, Archive: true,
	Key: func(t *Template) string { return seqKey(t.Name, uint64(t.Version)) },
}

// CheckOrDefault returns the template's health check with every default
// filled in.
func (t *Template) CheckOrDefault() HealthCheck {
	if t.HealthCheck == nil {
		return HealthCheck{Type: CheckNone}
	}
	c := *t.HealthCheck
	if c.Type == CheckTTL {
		// One missed heartbeat tells as much as several failed checks, and the
		// first may take as long as any other.
		c.TTL = c.TTL.Or(c.Interval.Or(10 * time.Second).Std())
		c.Interval = c.TTL
		c.Grace = c.Grace.Or(max(30*time.Second, c.TTL.Std()))
		c.Fall = max(c.Fall, 1)
	}
	c.Interval = c.Interval.Or(2 * time.Second)
	c.Timeout = c.Timeout.Or(time.Second)
	c.Grace = c.Grace.Or(30 * time.Second)
	c.Rise = max(c.Rise, 1)
	c.Fall = cmp.Or(c.Fall, 3)
	if c.Type == CheckHTTP && c.Path == "" {
		c.Path = "/"
	}
	return c
}

// StopOrDefault returns the template's stop rule with every default filled in.
func (t *Template) StopOrDefault() Stop {
	s := valueOr(t.Stop, Stop{})
	s.Signal = cmp.Or(s.Signal, "TERM")
	s.Timeout = s.Timeout.Or(10 * time.Second)
	return s
}

// Validate returns every problem of the template as one error.
func (t *Template) Validate() error {
	var f fieldErrors
	f.name("name", t.Name)
	f.check(t.Driver != "", "driver", "is required; \"process\" is built in")
	t.validateCommand(&f)
	if t.RunFirst != nil {
		t.RunFirst.validate(&f, "runFirst.", t)
	}
	f.check(len(t.UserData) <= maxUserData, "userData", "has %d bytes, at most %d are allowed", len(t.UserData), maxUserData)
	f.check(finite(t.PricePerHour) && t.PricePerHour >= 0, "pricePerHour", "must be 0 or more")
	f.labels("labels", t.Labels)
	f.securityGroups("securityGroups", t.SecurityGroups)
	f.resources("resources", t.Resources)
	f.environment("environment", t.Environment)
	f.secrets("secrets", t.Secrets, t.Environment)
	if t.HealthCheck != nil {
		t.HealthCheck.validate(&f)
	}
	if t.Stop != nil {
		t.Stop.validate(&f)
	}
	if t.Networking != nil {
		f.port("networking.port", t.Networking.Port)
	}
	return f.err("template", t.Name)
}

func (t *Template) validateCommand(f *fieldErrors) {
	f.check(t.Artifact == "" || ValidDigest(t.Artifact), "artifact", "must be sha256: and 64 hex digits, as `paceline artifact list` shows it")
	if t.Driver == "process" && t.Artifact != "" {
		f.check(InArtifact(t.Command) || filepath.IsAbs(t.Command), "command", "must be the path of an executable in the artifact, such as bin/web, or an absolute path")
	} else if t.Driver == "process" {
		ok := t.Command == SampleCommand || filepath.IsAbs(t.Command)
		f.check(ok, "command", "must be an absolute path of an executable, or %q", SampleCommand)
	}
	f.check(len(t.Command) <= maxArg && !strings.ContainsRune(t.Command, 0), "command", "must be at most %d bytes, without a NUL", maxArg)
	f.check(len(t.Args) <= maxArgs, "args", "has %d entries, at most %d are allowed", len(t.Args), maxArgs)
	for _, a := range t.Args {
		f.check(len(a) <= maxArg && !strings.ContainsRune(a, 0), "args", "has an entry over %d bytes or with a NUL", maxArg)
	}
}

func (f *fieldErrors) resources(field string, r Resources) {
	if r == (Resources{}) {
		return
	}
	f.check(finite(r.CPU) && r.CPU >= 0 && r.CPU <= maxNodeCPU, field+".cpu", "must be between 0 and %d cores", maxNodeCPU)
	f.check(r.MemoryMiB >= 0 && r.MemoryMiB <= maxNodeMemory, field+".memoryMiB", "must be 0 or more")
	f.check(r.StorageGiB >= 0, field+".storageGiB", "must be 0 or more")
}

func (f *fieldErrors) environment(field string, env map[string]string) {
	if len(env) == 0 {
		return
	}
	f.check(len(env) <= maxEnvironment, field, "has more than %d entries", maxEnvironment)
	for _, k := range sortedKeys(env) {
		if !envPattern.MatchString(k) {
			f.add(field+"."+k, "is not a name of an environment variable")
		}
		if len(env[k]) > maxArg || strings.ContainsRune(env[k], 0) {
			f.add(field+"."+k, "must be at most %d bytes, without a NUL", maxArg)
		}
	}
}

func (f *fieldErrors) port(field string, port int) {
	f.check(port >= 0 && port <= math.MaxUint16, field, "must be between 0 (any) and 65535")
}

func (f *fieldErrors) span(field string, d Duration, limit time.Duration) {
	f.check(d >= 0 && d.Std() <= limit, field, "must be between 0s and %s", limit)
}

func (c *HealthCheck) validate(f *fieldErrors) {
	types := []string{CheckNone, CheckHTTP, CheckTCP, CheckGRPC, CheckExec, CheckTTL}
	f.check(slices.Contains(types, c.Type), "healthCheck.type", "must be one of %s", strings.Join(types, ", "))
	f.check(c.Type != CheckExec || len(c.Command) > 0, "healthCheck.command", "is required for an exec check")
	f.check(c.Service == "" || c.Type == CheckGRPC, "healthCheck.service", "is for grpc checks only")
	f.check(len(c.Service) <= maxGRPCService && utf8.ValidString(c.Service), "healthCheck.service", "must be at most %d bytes of UTF-8", maxGRPCService)
	f.check(c.Path == "" || strings.HasPrefix(c.Path, "/"), "healthCheck.path", "must begin with /")
	f.port("healthCheck.port", c.Port)
	f.check(c.TTL == 0 || c.Type == CheckTTL, "healthCheck.ttl", "is for ttl checks only")
	f.span("healthCheck.ttl", c.TTL, time.Hour)
	f.check(c.TTL == 0 || c.TTL.Std() >= 100*time.Millisecond, "healthCheck.ttl", "must be at least 100ms")
	f.span("healthCheck.interval", c.Interval, time.Hour)
	f.span("healthCheck.timeout", c.Timeout, time.Minute)
	f.span("healthCheck.grace", c.Grace, time.Hour)
	f.check(c.Interval == 0 || c.Interval.Std() >= 100*time.Millisecond, "healthCheck.interval", "must be at least 100ms")
	f.check(c.Rise >= 0 && c.Rise <= 100, "healthCheck.rise", "must be between 0 and 100")
	f.check(c.Fall >= 0 && c.Fall <= 100, "healthCheck.fall", "must be between 0 and 100")
}

func (s *Stop) validate(f *fieldErrors) {
	signals := []string{"", "TERM", "INT", "QUIT", "HUP", "KILL"}
	f.check(slices.Contains(signals, s.Signal), "stop.signal", "must be one of TERM, INT, QUIT, HUP, KILL")
	f.span("stop.grace", s.Grace, time.Hour)
	f.span("stop.timeout", s.Timeout, time.Hour)
}

func finite(v float64) bool { return !math.IsNaN(v) && !math.IsInf(v, 0) }

// sameSpec reports whether two versions describe the same instances.
func (t *Template) sameSpec(o *Template) bool {
	a, b := *t, *o
	a.Version, a.Revision, a.CreatedAt, a.AllowedEnv = 0, 0, time.Time{}, nil
	b.Version, b.Revision, b.CreatedAt, b.AllowedEnv = 0, 0, time.Time{}, nil
	return reflect.DeepEqual(a, b)
}

// TemplateAt returns one version of a template, current or superseded.
func (s *State) TemplateAt(name string, version int) (*Template, error) {
	if t, ok := s.Templates.Get(name); ok && t.Version == version {
		return t, nil
	}
	return s.TemplateVersions.Lookup(seqKey(name, uint64(version)))
}

// PutTemplate creates a template or makes its next version. The same
// description again changes nothing.
type PutTemplate struct {
	Template   Template `json:"template"`
	IfRevision *uint64  `json:"ifRevision,omitempty"`
	// RefusedEnv are the [Loaders] in its environment that the node which
	// accepted the command does not allow in a new version; from [LevelTruth] on.
	RefusedEnv []string `json:"refusedEnv,omitempty"`
}

// Name implements [Command].
func (PutTemplate) Name() string { return "PutTemplate" }

// Apply implements [Command]; its value is the current [*Template].
func (c PutTemplate) Apply(tx *Tx) (any, error) {
	t := c.Template
	if err := cmp.Or(t.Validate(), tx.mayJoin(t.SecurityGroups)); err != nil {
		return nil, err
	}
	if err := tx.secretsExist(&t); err != nil {
		return nil, err
	}
	if err := tx.useArtifact(&t); err != nil {
		return nil, err
	}
	if t.RunFirst != nil {
		if err := tx.useArtifact(t.RunFirst.Template(&t)); err != nil {
			return nil, err
		}
	}
	t.Version, t.CreatedAt = 1, tx.Meta.Time
	old, exists := tx.Templates.Get(t.Name)
	if !exists {
		if err := cmp.Or(tx.checkRevision("template", t.Name, c.IfRevision, 0), c.checkLoaders()); err != nil {
			return nil, err
		}
		tx.created = true
		return put(tx, &tx.State.Templates, &t), nil
	}
	if err := tx.checkRevision("template", t.Name, c.IfRevision, old.Revision); err != nil {
		return nil, err
	}
	if t.sameSpec(old) {
		return old, nil
	}
	if err := c.checkLoaders(); err != nil {
		return nil, err
	}
	if tx.versionsInUse(t.Name)[old.Version] {
		put(tx, &tx.State.TemplateVersions, old)
	}
	t.Version = old.Version + 1
	return put(tx, &tx.State.Templates, &t), nil
}

// DeleteTemplate removes a template that no group uses.
type DeleteTemplate struct {
	Template   string  `json:"template"`
	IfRevision *uint64 `json:"ifRevision,omitempty"`
}

// Name implements [Command].
func (DeleteTemplate) Name() string { return "DeleteTemplate" }

// Apply implements [Command]; its value is the removed [*Template].
func (c DeleteTemplate) Apply(tx *Tx) (any, error) {
	t, err := tx.Templates.Lookup(c.Template)
	if err != nil {
		return nil, err
	}
	if err := tx.checkRevision("template", c.Template, c.IfRevision, t.Revision); err != nil {
		return nil, err
	}
	for _, g := range tx.Groups.All() {
		if r := tx.ActiveRollout(g.Name); g.Template == c.Template || r != nil && r.From.Template == c.Template {
			return nil, Errorf(Conflict, "template", c.Template, "is used by group %q", g.Name).
				WithHint("delete the group, or give it another template, first")
		}
	}
	if err := tx.checkRunsNowhere(c.Template); err != nil {
		return nil, err
	}
	del(tx, &tx.State.Templates, c.Template)
	delPrefix(tx, &tx.State.TemplateVersions, c.Template+"/")
	return t, nil
}

// checkRunsNowhere refuses when a template still runs: in a run, or in instances of a group
// that has another template by now, and that were not replaced yet.
func (tx *Tx) checkRunsNowhere(name string) error {
	for _, r := range tx.Runs.All() {
		if r.Release.Template == name && !r.State.Terminal() {
			return Errorf(Conflict, "template", name, "is used by group %q: %s is %s", r.Group, r.Title(), r.State).WithHint("%s", r.stopHint())
		}
	}
	group, first, n := "", "", 0
	for id, i := range tx.Instances.All() {
		if i.Template != name || i.State.Terminal() {
			continue
		}
		if n == 0 {
			group, first = i.Group, id
		}
		n++
	}
	if n == 0 {
		return nil
	}
	what := "instance " + first + " runs it"
	if n > 1 {
		what = fmt.Sprintf("%d instances run it, %s first", n, first)
	}
	return Errorf(Conflict, "template", name, "is used by group %q: %s", group, what).
		WithHint("wait until they have ended, or stop them: paceline instance stop %s", first)
}

// versionsInUse are the versions of a template that a group or a living instance refers to,
// or that a group can go back to or has tried lately. The instance may be of a group that has another template by now.
func (tx *Tx) versionsInUse(name string) map[int]bool {
	used := map[int]bool{}
	for _, g := range tx.Groups.All() {
		if g.Template == name {
			used[g.Version] = true
		}
	}
	for _, i := range tx.Instances.All() {
		if i.Template == name && !i.State.Terminal() {
			used[i.Version] = true
		}
	}
	for _, r := range tx.Rollouts.All() {
		for _, to := range append(r.ways(), r.To) {
			if to.Template == name {
				used[to.Version] = true
			}
		}
	}
	for _, r := range tx.Runs.All() {
		if r.Release.Template == name && !r.State.Terminal() {
			used[r.Release.Version] = true
		}
	}
	return used
}

// dropEndedVersions removes the superseded versions whose last instance the
// entry has ended: once an entry, since one may end many.
func (tx *Tx) dropEndedVersions() {
	if tx.TemplateVersions.Len() == 0 { // the rows need not be decoded
		return
	}
	var ended []string
	for _, c := range tx.changes {
		if c.Table != instanceTable.Name {
			continue
		}
		before, _ := c.Old().(*Instance)
		after, _ := c.New().(*Instance)
		if before == nil || before.State.Terminal() || after != nil && !after.State.Terminal() {
			continue
		}
		superseded := tx.TemplateVersions.Has(seqKey(before.Template, uint64(before.Version)))
		if superseded && !slices.Contains(ended, before.Template) {
			ended = append(ended, before.Template)
		}
	}
	for _, name := range ended {
		tx.dropUnusedVersions(name)
	}
}

// dropUnusedVersions removes superseded versions of a template that nothing
// refers to any more, but for the newest.
func (tx *Tx) dropUnusedVersions(name string) {
	var unused []string
	used := tx.versionsInUse(name)
	for key, t := range tx.TemplateVersions.Prefix(name + "/") {
		if !used[t.Version] {
			unused = append(unused, key)
		}
	}
	if tx.Level() >= LevelTruth {
		unused = unused[:max(0, len(unused)-keptVersions)]
	}
	for _, key := range unused {
		del(tx, &tx.State.TemplateVersions, key)
	}
}
