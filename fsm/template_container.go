package fsm

import (
	"fmt"
	"math"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Container has the settings that only containers have.
type Container struct {
	// ImageDefaults uses the image's HEALTHCHECK unless the template has a health check, and fills new volumes with
	// the image's files at their paths.
	ImageDefaults bool `json:"imageDefaults,omitempty"`
	// RequireVolumes refuses to launch an image that declares a VOLUME at which nothing is mounted, in any group, and
	// keeps deploy and apply from adding a volume there. The services of a Compose project have it.
	RequireVolumes bool `json:"requireVolumes,omitempty"`
	// TemporaryPaths are the VOLUME paths of the image whose files may be deleted with each container. They get no volume.
	TemporaryPaths []string `json:"temporaryPaths,omitempty"`
	// User is a name or a UID, with an optional :GROUP or :GID. Root needs a node that allows it.
	User string `json:"user,omitempty"`
	// Hostname is the container's host name.
	Hostname string `json:"hostname,omitempty"`
	// SharedMemoryMiB is the size of /dev/shm. What is used of it counts as the container's memory.
	SharedMemoryMiB int64 `json:"sharedMemoryMiB,omitempty"`
	// Tmpfs are directories in memory.
	Tmpfs []Tmpfs `json:"tmpfs,omitempty"`
	// Init runs a small init as process 1, which forwards signals and reaps orphans; true by default. Set it to false
	// for an image that must be process 1 itself.
	Init *bool `json:"init,omitempty"`
	// Entrypoint replaces the image's entry point and arguments. It is the template's command as a list, and args follow
	// it. The command of a run replaces it. A single empty entry removes the image's entry point.
	Entrypoint []string `json:"entrypoint,omitempty"`
	// WorkingDir replaces the image's working directory.
	WorkingDir string `json:"workingDir,omitempty"`
	// ReadOnly makes the container's file system read-only, except for its volumes and tmpfs.
	ReadOnly bool `json:"readOnly,omitempty"`
	// NoPortVariable leaves $PORT alone: the node neither sets it nor expands it in arguments.
	NoPortVariable bool `json:"noPortVariable,omitempty"`
	// Ports are further TCP ports of the container, beside networking.containerPort. A free port of the node maps to each.
	Ports []int `json:"ports,omitempty"`
	// Ulimits replace the engine's default resource limits. A node lowers a limit that exceeds its --docker-max-limit.
	Ulimits []Ulimit `json:"ulimits,omitempty"`
	// PidsLimit is how many processes and threads the container may have: 4096 by default, and -1 for as many as the
	// node's --docker-max-limit allows.
	PidsLimit int64 `json:"pidsLimit,omitempty"`
}

// Ulimit is a resource limit of a container's processes, in the units of setrlimit(2). -1 is unlimited.
type Ulimit struct {
	// Name is the resource as Docker names it, such as nofile or memlock.
	Name string `json:"name"`
	// Soft is the limit that a process starts with.
	Soft int64 `json:"soft"`
	// Hard is the value to which a process may raise its soft limit.
	Hard int64 `json:"hard"`
}

// ulimitNames are the resources that Docker can limit.
const ulimitNames = "core cpu data fsize locks memlock msgqueue nice nofile nproc rss rtprio rttime sigpending stack"

// Tmpfs is a directory of a container that is kept in memory, and is lost with the container.
type Tmpfs struct {
	// Path is where the container has it.
	Path string `json:"path"`
	// SizeMiB limits its size; by default, only the container's memory limit does.
	SizeMiB int64 `json:"sizeMiB,omitempty"`
	// Mode is its permissions in octal, such as "1777".
	Mode string `json:"mode,omitempty"`
	// Exec allows running programs from it.
	Exec bool `json:"exec,omitempty"`
}

// PublishedPorts are the TCP ports of a container, in order.
type PublishedPorts []PublishedPort

// PublishedPort is a TCP port of a container, and the port of its node that leads there.
type PublishedPort struct {
	// Container is the port inside the container.
	Container int `json:"container"`
	// Node is the port at the host of the instance's address.
	Node int `json:"node"`
}

// ImageGrace is how long a container with [Container.ImageDefaults] has to open its port, if neither its template nor
// its image has a health check. Its author counts on Docker, which waits for ever.
const ImageGrace = 5 * time.Minute

// MaxContainerPorts is how many ports a container may publish beside its main one.
const MaxContainerPorts = 32

const (
	maxContainerEnvironment = 1024
	maxContainerArg         = 32 << 10 // Compose files have whole scripts in an argument, and certificates in a variable
	maxTmpfs                = 16
	maxHostname             = 64
)

var (
	userPattern     = newLazyPattern(`^\w[\w.-]{0,63}(:\w[\w.-]{0,63})?$`)
	hostnamePattern = regexp.MustCompile(`^[A-Za-z0-9]([\w.-]*[A-Za-z0-9])?$`)
	modePattern     = regexp.MustCompile(`^0?[0-7]{3,4}$`)
	// containerEnvPattern has the dots, dashes, colons and brackets that Elasticsearch, .NET and Spring read.
	containerEnvPattern = regexp.MustCompile(`^\w[\w.:\[\]-]*$`)
)

// ContainerOrDefault returns the template's container settings, or empty ones.
func (t *Template) ContainerOrDefault() Container { return valueOr(t.Container, Container{}) }

// AsksForRoot reports whether User plainly names root. Only the image can tell whether another name is root's too.
func (c Container) AsksForRoot() bool {
	name, _, _ := strings.Cut(c.User, ":")
	return name == "root" || (name != "" && strings.Trim(name, "0") == "")
}

func (t *Template) validateContainer(f *fieldErrors) {
	c := t.Container
	if c == nil {
		return
	}
	if t.Driver != DriverDocker {
		f.add("container", "is for the driver docker only")
		return
	}

	f.check(c.User == "" || userPattern.MatchString(c.User), "container.user", "must be a name or a UID, with an optional :GROUP or :GID")
	isHostname := len(c.Hostname) <= maxHostname && hostnamePattern.MatchString(c.Hostname)
	f.check(c.Hostname == "" || isHostname, "container.hostname", "must be at most %d letters, digits, dots, dashes and underscores", maxHostname)
	f.check(c.SharedMemoryMiB >= 0 && c.SharedMemoryMiB <= maxNodeMemory, "container.sharedMemoryMiB", "must be between 0 and %d", int64(maxNodeMemory))
	isDirectory := path.IsAbs(c.WorkingDir) && len(c.WorkingDir) <= maxMountPath && !strings.ContainsRune(c.WorkingDir, 0)
	f.check(c.WorkingDir == "" || isDirectory, "container.workingDir", "must be an absolute path of at most %d bytes", maxMountPath)

	f.check(len(c.Entrypoint) == 0 || t.Command == "", "container.entrypoint", "cannot be set together with command, which replaces the entry point too")

	// The engine resolves a container's host name for all others on its networks.
	isOwnName := c.Hostname == t.Name || strings.HasPrefix(c.Hostname, t.Name+"-")
	f.check(c.Hostname == "" || len(t.SecurityGroups) == 0 || isOwnName, "container.hostname",
		"must be %s or begin with %s-, because other groups resolve it on the networks of securityGroups", t.Name, t.Name)

	c.validateEntrypoint(f)
	c.validatePorts(f)
	c.validateTmpfs(f, t.Volumes)
	c.validateTemporaryPaths(f)
	c.validateLimits(f)
}

func (c *Container) validateLimits(f *fieldErrors) {
	f.check(c.PidsLimit >= -1, "container.pidsLimit", "must be a number of processes, or -1 for the most that the node allows")

	names := strings.Fields(ulimitNames)
	if len(c.Ulimits) > len(names) {
		f.add("container.ulimits", "has %d entries, at most %d are allowed", len(c.Ulimits), len(names))
		return
	}

	for k, u := range c.Ulimits {
		field := fmt.Sprintf("container.ulimits[%d].", k)
		isRepeated := slices.ContainsFunc(c.Ulimits[:k], func(earlier Ulimit) bool { return earlier.Name == u.Name })
		isWithinHard := u.Hard == -1 || (u.Soft != -1 && u.Soft <= u.Hard)

		f.check(slices.Contains(names, u.Name), field+"name", "must be one of %s", strings.Join(names, ", "))
		f.check(!isRepeated, field+"name", "is named twice")
		f.check(u.Hard >= -1, field+"hard", "must be 0 or more, or -1 for unlimited")
		f.check(u.Soft >= -1 && isWithinHard, field+"soft", "must be between 0 and the hard limit, or -1 if that is unlimited too")
	}
}

func (c *Container) validateEntrypoint(f *fieldErrors) {
	const field = "container.entrypoint"
	isBad := func(word string) bool { return len(word) > maxContainerArg || strings.ContainsRune(word, 0) }

	f.check(len(c.Entrypoint) <= maxArgs, field, "has %d entries, at most %d are allowed", len(c.Entrypoint), maxArgs)
	f.check(!slices.ContainsFunc(c.Entrypoint, isBad), field, "has an entry over %d bytes or with a NUL", maxContainerArg)
	f.check(len(c.Entrypoint) < 2 || c.Entrypoint[0] != "", field, "must begin with a program")
}

func (c *Container) validatePorts(f *fieldErrors) {
	const field = "container.ports"
	if len(c.Ports) > MaxContainerPorts {
		f.add(field, "has %d entries, at most %d are allowed", len(c.Ports), MaxContainerPorts)
		return
	}

	for k, port := range c.Ports {
		f.check(port > 0 && port <= math.MaxUint16, field, "has %d; a port is between 1 and 65535", port)
		f.check(!slices.Contains(c.Ports[:k], port), field, "has %d twice", port)
	}
}

func (c *Container) validateTmpfs(f *fieldErrors, volumes []VolumeMount) {
	if len(c.Tmpfs) > maxTmpfs {
		f.add("container.tmpfs", "has %d entries, at most %d are allowed", len(c.Tmpfs), maxTmpfs)
		return
	}

	taken := map[string]bool{}
	for _, v := range volumes {
		taken[v.Path] = true
	}
	for k, m := range c.Tmpfs {
		field := fmt.Sprintf("container.tmpfs[%d].", k)
		switch {
		case m.Path == "":
			f.add(field+"path", "is required")
		case m.Path == "/dev/shm":
			f.add(field+"path", "is in memory already; set its size with container.sharedMemoryMiB")
		case taken[m.Path]:
			f.add(field+"path", "is also that of a volume or of another tmpfs")
		case m.Path != "/run": // the engine mounts the secrets on top
			VolumeMount{Path: m.Path}.validatePath(f, field+"path", DriverDocker)
		}
		taken[m.Path] = true

		f.check(m.SizeMiB >= 0 && m.SizeMiB <= maxNodeMemory, field+"sizeMiB", "must be between 0 and %d", int64(maxNodeMemory))
		f.check(m.Mode == "" || modePattern.MatchString(m.Mode), field+"mode", "must be permissions in octal, such as \"1777\"")
	}
}

// environmentRules are the limits of a template's variables.
type environmentRules struct {
	names *regexp.Regexp
	most  int
	// longest is the size of a value, and also of an argument.
	longest int
	// loadersAreSafe says that variables which load code give nothing to a deployer who chooses the command anyway.
	loadersAreSafe bool
}

func (t *Template) environmentRules(level int) environmentRules {
	if t.Driver == DriverDocker && level >= LevelSafeguards {
		return environmentRules{names: containerEnvPattern, most: maxContainerEnvironment, longest: maxContainerArg, loadersAreSafe: true}
	}
	return environmentRules{names: envPattern, most: maxEnvironment, longest: maxArg}
}

// AddressOf returns the host:port that leads to a port of the instance's container, or "" if that is not published.
// Port 0 stands for the instance's main port.
func (i *Instance) AddressOf(containerPort int) string {
	if containerPort == 0 || i.Address == "" {
		return i.Address
	}

	hostAndColon := i.Address[:strings.LastIndexByte(i.Address, ':')+1]
	for _, p := range valueOr(i.Ports, nil) {
		if p.Container == containerPort {
			return hostAndColon + strconv.Itoa(p.Node)
		}
	}
	return ""
}

// KeepsImageUser reports whether a group's containers run as their image's user; see [Group.ImageUser]. Volumes
// decide it for their group, because a restored group may be older or newer than its data.
func (s *State) KeepsImageUser(group string) bool {
	if vs, exists := s.VolumeSets.Get(group); exists && len(vs.Volumes) > 0 {
		return vs.ImageUser
	}
	g, exists := s.Groups.Get(group)
	return exists && g.ImageUser
}

// hasOwnUser reports whether a release of a group decides whom its containers run as, and not their node.
func (s *State) hasOwnUser(g *Group, r Release) bool {
	t, err := s.TemplateAt(r.Template, r.Version)
	if err != nil || t.Driver != DriverDocker {
		return false
	}

	isShared := slices.ContainsFunc(t.Volumes, func(m VolumeMount) bool { return m.Shared }) // guests have users of their own
	return g.ImageUser || t.ContainerOrDefault().User != "" || isShared || t.MountInVolume() != ""
}

// RefusesRoot reports whether a template asks for root, and the node is known not to allow that.
func (n *Node) RefusesRoot(t *Template) bool {
	return t.Container != nil && n.Allows != nil && !n.Allows.Root && t.Container.AsksForRoot()
}

// mayNeedRoot reports whether a node refuses root, while the data of a group is where its image may have run as root.
func (s *State) mayNeedRoot(g *Group, t *Template, n *Node) bool {
	from, exists := s.Nodes.Get(s.VolumeNode(g.Name))
	losesRoot := exists && from.Allows != nil && from.Allows.Root && n.Allows != nil && !n.Allows.Root
	return losesRoot && t.ContainerOrDefault().User == "" && s.KeepsImageUser(g.Name)
}

// imageUserOf returns [Group.ImageUser] for a group that is being written; old is nil for a new one.
func (tx *Tx) imageUserOf(g, old *Group) bool {
	if old != nil {
		return old.ImageUser
	}

	t, err := tx.TemplateAt(g.Template, g.Version)
	vs, hasSet := tx.VolumeSets.Get(g.Name)
	switch {
	case err != nil || t.Driver != DriverDocker || tx.Level() < LevelSafeguards:
		return false
	case t.CopyOf != "": // it is that of the saved group
		return g.ImageUser
	case hasSet && len(vs.Volumes) > 0:
		return vs.ImageUser
	}
	return true
}
