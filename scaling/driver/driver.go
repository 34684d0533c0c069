// Package driver says what it takes to run instances on one node.
//
// A [Driver] makes instances real: processes, containers, machines. The node's
// agent (scaling/agent) is its only caller. The package holds the contract and
// its data; scaling/driver/process and its siblings implement it, and
// scaling/driver/drivertest is the suite that each of them passes.
//
// Every action carries the leader's term that ordered it and an intent id,
// which is the instance's id: a driver refuses a term older than one it has
// seen for the instance, and runs an instance at most once, for ever.
package driver

import (
	"context"
	"errors"
	"net"
	"regexp"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// Driver runs instances on this node. All methods are safe for concurrent
// use, and name instances by their id. Errors are [fsm.Error] values.
type Driver interface {
	// Name is what templates call the driver.
	Name() string

	// Start runs an instance, once: a repeated Start of a running instance
	// returns its status, one of an ended instance is a Conflict. When it
	// returns an error, nothing of the instance is left running. The kinds
	// Unavailable and Exhausted blame the node, such as its disk, its ports or its
	// engine; all others blame the template. See also [ErrUnknownLaunch].
	Start(ctx context.Context, s Spec) (Status, error)

	// Stop ends an instance and all that it started, and returns when it has
	// ended. Stopping an ended instance returns its status. When ctx ends
	// first the instance has its signal but may still run.
	Stop(ctx context.Context, id string, s StopSpec) (Status, error)

	// Wait returns the status of an instance once it has ended.
	Wait(ctx context.Context, id string) (Status, error)

	// List returns every instance that the driver knows: those that run, also
	// when an earlier process of this node started them, and those that have
	// ended and were not removed.
	List(ctx context.Context) ([]Status, error)

	// Stats says what a running instance uses.
	Stats(ctx context.Context, id string) (Usage, error)

	// Logs reads what an instance has written.
	Logs(ctx context.Context, id string, q LogQuery) (LogChunk, error)

	// Exec runs a command beside or inside a running instance, for a health
	// check, and fails when its exit status is not 0. What the command has
	// printed belongs in an [OutputError], because other errors are replicated.
	// The error wraps [ErrNotChecked] if the node could not run the command.
	Exec(ctx context.Context, id string, argv []string) error

	// Remove forgets an ended instance with its logs.
	Remove(ctx context.Context, id string) error

	// Close lets go of the instances, which run on, and of the driver's own
	// goroutines and files.
	Close() error
}

// ErrUnknownLaunch matches, by [errors.Is], an error of Start whose cause the
// driver cannot assign. Its kind is Unavailable, so it blames the node; if it
// recurs on nodes that start other templates, the template is at fault.
var ErrUnknownLaunch = errors.New("the launch failed for an unknown reason")

// UnknownLaunch returns err with the same text and kind, marked as [ErrUnknownLaunch].
func UnknownLaunch(err error) error { return unknownLaunch{err} }

type unknownLaunch struct{ error }

// Unwrap returns the error that is marked, and the mark.
func (e unknownLaunch) Unwrap() []error { return []error{e.error, ErrUnknownLaunch} }

// ErrNotBegun matches, by [errors.Is], an error of a Start that has certainly not begun the instance's command.
// It says nothing of earlier calls.
var ErrNotBegun = errors.New("the launch failed before the command could begin")

// NotBegun returns err with the same text and kind, marked as [ErrNotBegun].
func NotBegun(err error) error { return notBegun{err} }

type notBegun struct{ error }

// Unwrap returns the error that is marked, and the mark.
func (e notBegun) Unwrap() []error { return []error{e.error, ErrNotBegun} }

// OOMScoreAdj is the oom_score_adj of instances on Linux. When the machine runs out of memory, the kernel kills them before the
// node, and before any other program that has less than half of the memory.
const OOMScoreAdj = 500

// Spec is one instance to run.
type Spec struct {
	// ID is the instance's id, and the intent of the Start.
	ID    string
	Group string
	Node  string
	Zone  string
	// Term is the leader's term that placed the instance.
	Term uint64

	Command     string
	Args        []string
	Image       string
	Environment map[string]string
	// Expand names the variables of Environment that refer to others, also to the driver's own; see [fsm.ExpandVariables].
	Expand []string
	// Console connects the instance to a user instead of a log; nil for none. Only a driver with [Consoles] gets one.
	Console *Console
	// ArtifactDir is the read-only directory with the files of the template's
	// artifact; empty for a template without one.
	ArtifactDir string
	// AllowedEnv is that of the template.
	AllowedEnv []string
	UserData   string
	// Files are contents by name that only the instance can read. They are kept off the disk.
	Files     map[string][]byte
	Resources fsm.Resources
	// Port is the fixed port of the template; 0 lets the driver choose.
	Port int
	// InstanceType and SecurityGroups are those of the template.
	InstanceType   string
	SecurityGroups []string
	// ContainerPort is the port inside a container; 0 lets the driver choose.
	ContainerPort int
	// RegistryLogin is USER:PASSWORD for the image's registry, or empty. It is kept off the disk.
	RegistryLogin string
	// Mounts are the instance's volumes. Only a [VolumeDriver] gets any.
	Mounts Mounts
	// Binds are the uploaded files that a container mounts.
	Binds []Bind
	// FilePaths has, by name, where a container also finds some of Files.
	FilePaths map[string]string
	// MountPaths and MountInVolume are those of the template.
	MountPaths    []string
	MountInVolume string
	// KeepsImageVolumes is [fsm.Group.KeepsImageVolumes]. It is false for a run: a migration may use the image of a database.
	KeepsImageVolumes bool
	// Isolated asks for an instance without a network and without an address. Only containers can be; for other drivers,
	// a user has agreed to go without.
	Isolated bool
	// Container is that of the template; nil for none.
	Container *fsm.Container
	// ImageUser is [fsm.State.KeepsImageUser] of the group.
	ImageUser bool
	// RunUser is [fsm.Run].User: the container runs as this user, but its volumes stay those of its usual one.
	RunUser string
	// KeepsOwners says that the [fsm.VolumeSet] of a mounted volume keeps its owners in a move.
	KeepsOwners bool
	// CopyOf is the saved group, if the instance is that of a copy from a backup.
	CopyOf string
	// PublishExposed publishes the TCP ports that a container's image exposes, too.
	PublishExposed bool
	// Loopback keeps all ports of the instance on a loopback address; see [Spec.Host].
	Loopback bool
}

// Host returns where the instance listens, on a node whose other instances listen on nodeHost.
func (s Spec) Host(nodeHost string) string {
	if !s.Loopback || net.ParseIP(nodeHost).IsLoopback() {
		return nodeHost
	}
	return "127.0.0.1"
}

// SpecOf returns what is needed to run an instance of a template.
func SpecOf(i *fsm.Instance, t *fsm.Template) Spec {
	s := Spec{
		ID: i.ID, Group: i.Group, Node: i.Node, Zone: i.Zone, Term: i.Term,
		Command: t.Command, Args: t.Args, Image: t.Image, InstanceType: t.InstanceType, SecurityGroups: t.SecurityGroups,
		Environment: t.Environment, Expand: t.Expand, AllowedEnv: t.AllowedEnv, UserData: t.UserData, Resources: t.Resources, Isolated: t.CopyOf != "",
		Container: withCheckedPorts(t), CopyOf: t.CopyOf,
	}
	s.MountPaths = t.MountPaths()
	s.MountInVolume = t.MountInVolume()
	if t.Networking != nil {
		s.Port = t.Networking.Port
		s.ContainerPort = t.Networking.ContainerPort
	}
	return s
}

// withCheckedPorts returns a template's container settings with its [fsm.Template.CheckedPorts].
func withCheckedPorts(t *fsm.Template) *fsm.Container {
	checked := t.CheckedPorts()
	if len(checked) == 0 {
		return t.Container
	}

	var container fsm.Container // a copy, because the template is shared
	if t.Container != nil {
		container = *t.Container
	}

	container.Ports = slices.Clone(container.Ports)
	for _, port := range checked {
		if !slices.Contains(container.Ports, port) {
			container.Ports = append(container.Ports, port)
		}
	}
	return &container
}

// StopSpec says how to end an instance.
type StopSpec struct {
	// Term is the leader's term in the state that asks for the end.
	Term uint64
	// Signal is sent first: one of [fsm.StopSignals].
	Signal string
	// Timeout is the time between Signal and KILL.
	Timeout time.Duration
	// SignalIsDefault reports that the template names no signal, so the driver
	// may prefer one that the program declares, such as an image's STOPSIGNAL.
	SignalIsDefault bool
	// SignalAll sends Signal to all processes at once, not to the first one first.
	SignalAll bool
	// HeadStart is how long the first process has Signal before the others get it; 0 means half of Timeout. If it is
	// set, processes that start after Signal are not among the others: they may do the work that Timeout allows for.
	HeadStart time.Duration
}

// Phase is whether an instance runs.
type Phase string

// The phases of an instance, as its driver sees it.
const (
	// Running instances have a live process or container.
	Running Phase = "running"
	// Ended instances are over; they are not started again.
	Ended Phase = "ended"
)

// Status is what a driver knows of one instance.
type Status struct {
	ID    string
	Group string
	Term  uint64
	Phase Phase
	PID   int
	// Address is "host:port", where the instance was told to listen.
	Address string
	// PublicAddress is the IP address that a machine has for the outside, if any.
	PublicAddress string
	StartedAt     time.Time
	// Adopted says that an earlier process of this node started it.
	Adopted bool
	// Limits says how CPU and memory are limited: "cgroup v2", "none asked
	// for", or "none: " and why not.
	Limits string
	// PortName describes the port that Address leads to, if the driver maps it to another one. The
	// reason of a check that gets no response quotes it.
	PortName string
	// Ports are all published ports of a container; nil for none.
	Ports *fsm.PublishedPorts
	// Check is the health check that the program declares, if its template asks for that; nil for none.
	Check *fsm.HealthCheck
	// CheckStart has the start period and the start interval that the program declares, if its template asks for its check.
	CheckStart fsm.DockerChecks `json:",omitzero"`
	// UserNote says that the instance runs as another user than its program expects, or that SELinux confines it. The reason
	// of a failure quotes it.
	UserNote string
	// Exit is set when Phase is Ended.
	Exit *Exit
}

// Usage is what an instance uses at the moment.
type Usage struct {
	// CPUPercent is relative to the cores of the template, or to one core when
	// the template names none. It is valid when HasCPU is set: a rate needs
	// two looks.
	CPUPercent float64
	HasCPU     bool
	// Cores is the same use as a number of cores.
	Cores float64
	// MemoryPercent is relative to the memory of the template, or to the
	// node's memory when the template names none.
	MemoryPercent float64
	RSSBytes      int64
	// Processes is how many processes the instance consists of.
	Processes int
	// OpenFiles and OpenFilesLimit are the descriptors of the process that is closest to its own limit; 0 if they are unknown.
	OpenFiles, OpenFilesLimit int64
}

// LogQuery selects a part of an instance's log.
type LogQuery struct {
	// Offset is the first byte wanted, counted from the instance's first
	// output; a negative one asks for the end of the log.
	Offset int64
	// TailLines is how many of the last lines are wanted when Offset is
	// negative; 0 means as many as Limit allows.
	TailLines int
	// Limit is the most bytes to return; 0 means the driver's own limit.
	Limit int
	// Since leaves out what was written before a time, whatever Offset and
	// TailLines select. Output whose time is not known is kept.
	Since time.Time
	// Timestamps asks for [LogChunk.Times].
	Timestamps bool
}

// LogChunk is a part of an instance's log.
type LogChunk struct {
	Data []byte
	// Offset is where Data begins. It is greater than the one asked for when
	// rotation has dropped that part.
	Offset int64
	// Next is the offset to go on from.
	Next int64
	// Times says when the lines of Data began to be written, in the order of their
	// offsets. The first entry may begin before Offset; lines before it have no
	// known time. It is nil unless the query asks for it.
	Times []LogTime
	// Truncated says that rotation has dropped output which a query with Since
	// may have selected. Data then begins with the first whole line.
	Truncated bool
}

// LogTime is when the bytes of a log were written, from an offset up to that
// of the next LogTime.
type LogTime struct {
	Offset int64
	At     time.Time
}

var idPattern = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_-]{0,63}$`)

// CheckID refuses an instance id that could not be a file name of its own.
func CheckID(id string) error {
	if !idPattern.MatchString(id) {
		return fsm.Errorf(fsm.Invalid, "instance", id, "is not a valid instance ID: use at most 64 letters, digits, - and _")
	}
	return nil
}

// Unknown is the error for an instance that a driver does not have.
func Unknown(id string) *fsm.Error {
	return fsm.Errorf(fsm.NotFound, "instance", id, "is not on this node")
}

// Fence refuses an action that carries an older term than one seen before for
// the same instance: a deposed leader ordered it.
func Fence(id string, term, seen uint64) error {
	if term < seen {
		return fsm.Errorf(fsm.Conflict, "instance", id, "has already received a command from term %d; this command is from term %d", seen, term).
			WithHint("the command came from a former leader and was ignored")
	}
	return nil
}

// Find returns one instance of a driver's list.
func Find(ctx context.Context, d Driver, id string) (Status, bool, error) {
	list, err := d.List(ctx)
	if err != nil {
		return Status{}, false, err
	}
	for _, s := range list {
		if s.ID == id {
			return s, true, nil
		}
	}
	return Status{}, false, nil
}
