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
)

// SampleCommand is the command of the built-in sample application: the
// node's own binary, allowed everywhere.
const SampleCommand = "@sample"

// Template defines an instance. Versions are immutable: a change creates a new version, and instances keep the
// version that they were launched from.
type Template struct {
	Name    string `json:"name"`
	Version int    `json:"version"`

	// Driver is the driver that runs the instances: "process" or another driver that the nodes support. The API
	// defaults it to "docker" if there is an image, and otherwise to "process".
	Driver string `json:"driver"`
	// Artifact is the digest of the uploaded files to provide to instances: "sha256:" and 64 hex digits.
	Artifact string `json:"artifact,omitempty"`
	// Command is a relative path in the artifact, an absolute path on the node's allowlist, or "@sample".
	Command string `json:"command,omitempty"`
	// Args are the command's arguments. $PORT and ${PORT} expand to the instance's port; nothing else is expanded.
	Args []string `json:"args,omitempty"`
	// RunFirst is a command that runs once per group before the first launch of this version, such as a database
	// migration.
	RunFirst *RunSpec `json:"runFirst,omitempty"`
	// Image is the container or machine image. Setting it makes docker the default driver; for that driver, the API
	// pins the tag to its digest.
	Image string `json:"image,omitempty"`
	// RegistrySecret is the name of the secret with the login for the image's registry, as USER:PASSWORD. Instances
	// do not receive it.
	RegistrySecret string `json:"registrySecret,omitempty"`
	// InstanceType is the machine type, for drivers that offer several.
	InstanceType string `json:"instanceType,omitempty"`
	// Resources are the resource limits of each instance.
	Resources Resources `json:"resources,omitzero"`
	// Environment sets environment variables in addition to the built-in ones. Roles below operator read the values as
	// null; null is rejected in writes.
	Environment map[string]string `json:"environment,omitempty"`
	// Expand names the variables of Environment in which $NAME and ${NAME} stand for another variable, a secret's or a
	// link's, ${NAME:url} for its value escaped for a URL, and $$ for a dollar sign. All other values are literal.
	Expand []string `json:"expand,omitempty"`
	// Secrets are the secrets to provide to the instance, keyed by environment variable or file name.
	Secrets     map[string]SecretUse `json:"secrets,omitempty"`
	HealthCheck *HealthCheck         `json:"healthCheck,omitempty"`
	// TrafficCheck decides whether a healthy instance gets new traffic, and never replaces it. It runs every second by
	// default. One negative response fails it; fall counts only timeouts. A container's port is the one inside it.
	TrafficCheck *HealthCheck `json:"trafficCheck,omitempty"`
	// CatchUpCheck passes when a member of a set has caught up with the others, so that another member may stop. It
	// works like TrafficCheck, runs every 2s by default, and cannot be of type ttl.
	CatchUpCheck *HealthCheck `json:"catchUpCheck,omitempty"`
	Stop         *Stop        `json:"stop,omitempty"`
	Networking   *Networking  `json:"networking,omitempty"`
	// Container has the settings that only containers have, such as their user.
	Container *Container `json:"container,omitempty"`
	// Links give instances and runs the addresses of internal services, as environment variables.
	Links []Link `json:"links,omitempty"`
	// Turns makes the program a function of its durable keys: it gets each request, message and alarm as a POST with the key's
	// state, and Paceline commits its reply exactly once. The group needs service.routeByShard.durable.
	Turns bool `json:"turns,omitempty"`
	// Handles lists the further turns that the program knows: "tasks" for tasks and their results, "groups" for messages
	// from other groups, "listeners" for WebSockets and event streams, and "questions" for questions from other keys.
	// Stored work waits for a version that lists it. With "batches", the program may get several turns in one request.
	Handles []string `json:"handles,omitempty"`
	// Volumes are directories on one node that outlive the instance. A group with volumes has at most one instance.
	Volumes []VolumeMount `json:"volumes,omitempty"`
	// Files are uploaded files and directories that a container mounts read-only, such as its configuration.
	Files []FileMount `json:"files,omitempty"`
	// Backup has the commands that dump the volumes into a backup and load them again. Without it, backups leave them out.
	Backup *BackupCommands `json:"backup,omitempty"`
	// SecurityGroups are a container's networks, or the security groups that the provisioner assigns to a machine.
	SecurityGroups []string `json:"securityGroups,omitempty"`
	// UserData is opaque data passed to drivers that support it.
	UserData string            `json:"userData,omitempty"`
	Labels   map[string]string `json:"labels,omitempty"`
	// PricePerHour is the hourly price of one instance, for cost reports.
	PricePerHour float64 `json:"pricePerHour,omitempty"`
	// AllowedEnv lists the variables in Environment that make programs load code and were allowed by the node that
	// accepted this version.
	AllowedEnv []string `json:"allowedEnv,omitempty"`
	// RejectsRedirects is set by the cluster, and makes "200-299" the default statuses of http checks. A template that was
	// created below feature level 17 lacks it in all of its versions, and its default is "200-399".
	RejectsRedirects bool `json:"rejectsRedirects,omitempty"`
	// CopyOf is set by the cluster on the template of a copy from a backup, and names the group that was saved. Its
	// containers have no network, and its instances no address and no token.
	CopyOf string `json:"copyOf,omitempty"`

	CreatedAt time.Time `json:"createdAt"`
	Revision  uint64    `json:"revision"`
}

// Resources is the resource limit of an instance, or the capacity of a node.
type Resources struct {
	// CPU is the number of cores; 0.5 is half a core. In a template, 0 means no limit and no reservation.
	CPU float64 `json:"cpu,omitempty"`
	// MemoryMiB is the memory in MiB. In a template, 0 means no limit.
	MemoryMiB int64 `json:"memoryMiB,omitempty"`
	// StorageGiB is the disk space in GiB. Only provisioners and some Docker engines enforce it.
	StorageGiB int64 `json:"storageGiB,omitempty"`
}

// Stop configures graceful shutdown: the instance gets no new traffic during the grace period, then the stop
// signal, then KILL after the timeout.
type Stop struct {
	// Signal is "TERM" (the default), "INT", "QUIT", "HUP", "USR1", "USR2", "WINCH" or "KILL".
	Signal string `json:"signal,omitempty"`
	// Grace is the delay between the start of draining and the stop signal.
	Grace Duration `json:"grace,omitzero"`
	// Timeout is the time between the stop signal and KILL; 10s by default.
	Timeout Duration `json:"timeout,omitzero"`
	// Drain is the longest wait for requests in flight before the stop signal; 30s by default, or 10m for a version that handles tasks.
	Drain Duration `json:"drain,omitzero"`
	// SignalAll sends the stop signal to all processes of the instance at once. By default the first process gets it,
	// and the others when that one has exited or after half the timeout.
	SignalAll bool `json:"signalAll,omitempty"`
}

// Networking configures the address that an instance listens on.
type Networking struct {
	// Port is a fixed port. 0 lets the node allocate one, which is required to run more than one instance of the
	// template per node.
	Port int `json:"port,omitempty"`
	// ContainerPort is the port on which the program listens inside its container, if the image does not expose
	// exactly that one.
	ContainerPort int `json:"containerPort,omitempty"`
}

var templateTable = tableSpec[Template]{
	Name: TableTemplates, Noun: "template", Encoded: true,
	Key: func(t *Template) string { return t.Name },
}

var templateKind = declare(kindSpec[Template]{
	name: KindTemplate, path: "/v1/templates/{template}", role: RoleDeployer, level: LevelCanaries,
	status:   []string{"allowedEnv", "copyOf", "createdAt", "rejectsRedirects", "revision"},
	table:    &templateTable,
	rows:     func(s *State) *Table[Template] { return &s.Templates },
	commands: []commandEntry{entry[PutTemplate](), entry[DeleteTemplate]()},

	puts: func(c *ApplyDescriptions) []applyStep {
		return putsOf(c.Templates, func(p PutTemplate) string { return p.Template.Name })
	},
	deletion: func(name string) Command { return DeleteTemplate{Template: name} },
	isHidden: func(_ *State, t *Template) bool { return t.CopyOf != "" },
	export:   exportTemplate,
	explainDeletion: func(i *PlanItem, _ *State, t *Template) {
		i.facts = append(i.facts, t.Revision)
		i.say("no group can roll back to its versions")
	},
})

func (t *Template) revision() *uint64 { return &t.Revision }

// templateVersionTable keeps superseded versions while something uses them, and
// from [LevelTruth] on the newest keptVersions that were used, to go back to.
// The current version stands in templateTable only.
var templateVersionTable = tableSpec[Template]{
	Name: "templateVersions", Noun: "template version", Encoded: true, Archive: true,
	Key: func(t *Template) string { return seqKey(t.Name, uint64(t.Version)) },
}

// StopOrDefault returns the template's stop rule with every default filled in.
func (t *Template) StopOrDefault() Stop {
	s := valueOr(t.Stop, Stop{})
	s.Signal = cmp.Or(s.Signal, "TERM")
	s.Timeout = s.Timeout.Or(10 * time.Second)
	s.Drain = s.Drain.Or(30 * time.Second)
	return s
}

// Validate returns every problem of the template as one error.
func (t *Template) Validate() error { return t.validateAt(NewestLevel) }

// validateAt validates the template by the rules of a feature level, on which all members agree.
func (t *Template) validateAt(level int) error {
	var f fieldErrors
	f.name("name", t.Name)
	f.check(t.Driver != "", "driver", "is required; \"process\" is built in")
	f.check(t.CopyOf == "", "copyOf", "is set only by the cluster, for a copy from a backup")
	t.validateCommand(&f, t.environmentRules(level).longest)
	if t.RunFirst != nil {
		t.RunFirst.validate(&f, "runFirst.", t)
	}
	f.check(len(t.UserData) <= maxUserData, "userData", "has %d bytes, at most %d are allowed", len(t.UserData), maxUserData)
	f.check(finite(t.PricePerHour) && t.PricePerHour >= 0, "pricePerHour", "must be 0 or more")
	f.labels("labels", t.Labels)
	f.securityGroups("securityGroups", t.SecurityGroups)
	f.resources("resources", t.Resources)
	f.environment("environment", t.Environment, t.environmentRules(level))
	f.secrets("secrets", t.Secrets, t.Environment, t.environmentRules(level))
	t.validateContainer(&f)
	f.registrySecret(t)
	t.validateLinks(&f)
	t.validateHandles(&f, level)
	t.validateVolumes(&f, level)
	t.validateFiles(&f)
	t.validateBackup(&f)
	if t.HealthCheck != nil {
		t.HealthCheck.validate(&f, "healthCheck")
	}
	t.validateTrafficChecks(&f)
	if t.Stop != nil {
		t.Stop.validate(&f, level)
	}
	if t.Networking != nil {
		t.Networking.validate(&f, t.Driver)
	}
	t.validateExpand(&f)
	return f.err("template", t.Name)
}

func (t *Template) validateCommand(f *fieldErrors, longestArg int) {
	f.check(t.Artifact == "" || ValidDigest(t.Artifact), "artifact", digestRule)
	if t.Driver == "process" && t.Artifact != "" {
		f.check(InArtifact(t.Command) || filepath.IsAbs(t.Command), "command", "must be the path of an executable in the artifact, such as bin/web, or an absolute path")
	} else if t.Driver == "process" {
		ok := t.Command == SampleCommand || filepath.IsAbs(t.Command)
		f.check(ok, "command", "must be an absolute path of an executable, or %q", SampleCommand)
	}
	f.check(len(t.Command) <= maxArg && !strings.ContainsRune(t.Command, 0), "command", "must be at most %d bytes, without a NUL", maxArg)
	f.check(len(t.Args) <= maxArgs, "args", "has %d entries, at most %d are allowed", len(t.Args), maxArgs)
	for _, a := range t.Args {
		f.check(len(a) <= longestArg && !strings.ContainsRune(a, 0), "args", "has an entry over %d bytes or with a NUL", longestArg)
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

func (f *fieldErrors) environment(field string, env map[string]string, rules environmentRules) {
	if len(env) == 0 {
		return
	}
	f.check(len(env) <= rules.most, field, "has more than %d entries", rules.most)
	for _, k := range sortedKeys(env) {
		if !rules.names.MatchString(k) {
			f.add(field+"."+k, "is not a name of an environment variable")
		}
		if len(env[k]) > rules.longest || strings.ContainsRune(env[k], 0) {
			f.add(field+"."+k, "must be at most %d bytes, without a NUL", rules.longest)
		}
	}
}

func (f *fieldErrors) port(field string, port int) {
	f.check(port >= 0 && port <= math.MaxUint16, field, "must be between 0 (any) and 65535")
}

func (f *fieldErrors) span(field string, d Duration, limit time.Duration) {
	f.check(d >= 0 && d.Std() <= limit, field, "must be between 0s and %s", limit)
}

// StopSignals lists the values of [Stop].Signal.
func StopSignals() []string {
	return []string{"TERM", "INT", "QUIT", "HUP", "USR1", "USR2", "WINCH", "KILL"}
}

func (s *Stop) validate(f *fieldErrors, level int) {
	if level < LevelOperations {
		signals := []string{"", "TERM", "INT", "QUIT", "HUP", "KILL"}
		f.check(slices.Contains(signals, s.Signal), "stop.signal", "must be one of TERM, INT, QUIT, HUP, KILL")
	} else {
		f.check(s.Signal == "" || slices.Contains(StopSignals(), s.Signal), "stop.signal", "must be one of %s", strings.Join(StopSignals(), ", "))
	}

	f.span("stop.grace", s.Grace, time.Hour)
	f.span("stop.timeout", s.Timeout, time.Hour)
	f.span("stop.drain", s.Drain, time.Hour)
}

func (n *Networking) validate(f *fieldErrors, driver string) {
	f.port("networking.port", n.Port)
	f.port("networking.containerPort", n.ContainerPort)

	hasNoContainer := driver == "process" || driver == DriverWebhook
	f.check(n.ContainerPort == 0 || !hasNoContainer, "networking.containerPort", "is for containers only; other programs listen on $PORT")
}

func finite(v float64) bool { return !math.IsNaN(v) && !math.IsInf(v, 0) }

// sameSpec reports whether two versions describe the same instances.
func (t *Template) sameSpec(o *Template) bool { return reflect.DeepEqual(t.Settings(), o.Settings()) }

// Settings returns the template without the fields that the cluster sets in each version.
func (t *Template) Settings() Template {
	s := *t
	s.Version, s.Revision, s.CreatedAt = 0, 0, time.Time{}
	s.AllowedEnv, s.RejectsRedirects = nil, false
	return s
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
	t, err := c.put(tx)
	if err == nil && tx.pending == nil { // an apply checks links after its last write
		err = tx.checkLinks(t)
	}
	if err != nil {
		return nil, err
	}
	return t, nil
}

// put writes the template without checking that the services which it links exist.
func (c PutTemplate) put(tx *Tx) (*Template, error) {
	t := c.Template
	if tx.IsCopy(t.Name) { // before its secrets' names are found invalid
		return nil, errCopyRule(t.Name, fixedTemplateRule)
	}
	if err := cmp.Or(t.validateAt(tx.Level()), tx.mayJoin(t.SecurityGroups), tx.mayLink(&t), tx.mayNameOwners(&t)); err != nil {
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
		if err := cmp.Or(tx.checkRevision("template", t.Name, c.IfRevision, 0), c.checkLoaders(tx.Level())); err != nil {
			return nil, err
		}
		t.RejectsRedirects = tx.Level() >= LevelDefaults
		tx.created = true
		return tx.put(&tx.State.Templates, &t), nil
	}
	if err := tx.checkRevision("template", t.Name, c.IfRevision, old.Revision); err != nil {
		return nil, err
	}
	if t.sameSpec(old) {
		return old, nil
	}
	if err := c.checkLoaders(tx.Level()); err != nil {
		return nil, err
	}
	if tx.versionsInUse(t.Name)[old.Version] {
		tx.put(&tx.State.TemplateVersions, old)
	}
	t.Version = old.Version + 1
	t.RejectsRedirects = old.RejectsRedirects // or the next deploy of a site that works would fail
	return tx.put(&tx.State.Templates, &t), nil
}

// DeleteTemplate removes a template that no group uses, with the secrets that belong to it.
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
	tx.del(&tx.State.Templates, c.Template)
	tx.delPrefix(&tx.State.TemplateVersions, c.Template+"/")
	tx.deleteVariableSecrets(c.Template)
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
	used := tx.versionsReferredTo(name)
	for _, i := range tx.Instances.All() {
		if i.Template == name && !i.State.Terminal() {
			used[i.Version] = true
		}
	}
	return used
}

// versionsReferredTo are the versions in use by groups, rollouts and runs. Finding them reads no instance.
func (tx *Tx) versionsReferredTo(name string) map[int]bool {
	used := map[int]bool{}
	for _, g := range tx.Groups.All() {
		if g.Template == name {
			used[g.Version] = true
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
	// Instances can only keep more versions. A rollout ends instances in many entries while
	// it refers to their version itself, so those entries need not scan the instances.
	if len(tx.surplusVersions(name, tx.versionsReferredTo(name))) == 0 {
		return
	}

	for _, key := range tx.surplusVersions(name, tx.versionsInUse(name)) {
		tx.del(&tx.State.TemplateVersions, key)
	}
}

// surplusVersions returns the keys of the superseded versions of a template that are neither used nor among the newest unused ones.
func (tx *Tx) surplusVersions(name string, used map[int]bool) []string {
	var unused []string
	for key, t := range tx.TemplateVersions.Prefix(name + "/") {
		if !used[t.Version] {
			unused = append(unused, key)
		}
	}

	if tx.Level() >= LevelTruth {
		return unused[:max(0, len(unused)-keptVersions)]
	}
	return unused
}
