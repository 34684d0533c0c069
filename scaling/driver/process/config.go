package process

import (
	"cmp"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// The limits of the driver, and how patient it is.
const (
	// maxInstances is how many instances, running and ended, one node keeps.
	maxInstances = 10_000
	// defaultTasks is the limit of processes and threads of an instance, as for a container.
	defaultTasks = 4096
	// maxRecord is the most bytes of a record file that are read.
	maxRecord = 1 << 20
	// maxExecOutput is how much of a health check's output is kept for the
	// error message.
	maxExecOutput = 512
	// killWait is how long a killed instance may take to be gone, which is
	// long only for a process in an uninterruptible system call.
	killWait = 10 * time.Second
	// sweepRounds bounds the search for processes that fork faster than they
	// are killed.
	sweepRounds = 8
	// statsFresh is how long one walk over /proc serves all instances.
	statsFresh = 500 * time.Millisecond
	// exitPoll is how often an exit is looked for where the kernel has no
	// pidfd.
	exitPoll = 200 * time.Millisecond
	// shutdownPoll is how often a stopping instance's other processes are looked
	// at once its first has exited.
	shutdownPoll = 20 * time.Millisecond
	// reapEvery is how often orphans are reaped where this process is the
	// first of its PID namespace.
	reapEvery = 5 * time.Second
)

// Config is the node-local configuration of the driver. It is never
// replicated: what a machine may run is decided on that machine.
type Config struct {
	// Dir holds a directory for each instance. It belongs to one driver.
	Dir string
	// Allow lists the executables that templates may name: absolute paths of
	// files, or of directories when they end in "/". Whoever can write to
	// them decides what runs.
	Allow []string
	// TrustsDeployers says that deployers may run any code here, so a console may start programs that Allow lacks.
	TrustsDeployers bool

	// Private lists directories of which an instance may read its own part only.
	Private []string
	// AlsoPrivate is hidden like Private, if that is possible. If it is not, Private stays hidden.
	AlsoPrivate string
	// Hidden lists more files and directories that instances cannot open, and ReadOnly files that they cannot change,
	// whatever Allow says. Both need Private. See "Sandbox" in DESIGN.md for /etc and world-writable directories.
	Hidden, ReadOnly []string
	// RequireConfinement refuses new instances if Private cannot be hidden from them.
	RequireConfinement bool

	// Unpacked is the directory beside Dir through which instances reach their artifacts.
	Unpacked string

	// Volumes is the directory beside Dir with the node's volumes. An instance may open its own only, whatever Allow says.
	Volumes string

	// AllowEnv are variables that templates may set although they make programs
	// load code.
	AllowEnv []string

	// Host is the address on which instances listen; 127.0.0.1 by default.
	Host string
	// API is the base URL of this node's API, which instances find in
	// PACELINE_API; "" for none.
	API string
	// PortMin and PortMax are the ports that instances get, inclusive.
	PortMin, PortMax int

	// SelfArgs are the arguments with which "@sample" runs this executable;
	// "sample" by default.
	SelfArgs []string

	// UID and GID run instances as another user, see [CanRunAs]; 0 keeps the
	// node's own.
	UID, GID int
	// OpenFiles is the limit of open files of an instance; 0 keeps the node's.
	OpenFiles uint64
	// Tasks is the limit of processes and threads of an instance, where the node can use the pids cgroup; 4096 by default.
	Tasks int

	// Cgroup is where limits are set: "" finds the node's own cgroup, "off"
	// sets none.
	Cgroup string
	// Node is what the machine offers; a template without a memory limit is
	// measured against it. 0 means what the machine has.
	Node fsm.Resources

	// LogBytes is the size at which a log is rotated, LogFiles how many
	// rotated files are kept, LogEvery how often the sizes of logs are looked at
	// that instances write by themselves.
	LogBytes int64
	LogFiles int
	LogEvery time.Duration

	Logger *slog.Logger

	// plainLogs does without the log writer although the binary has one.
	plainLogs bool
}

// withDefaults fills in what is not set.
func (c Config) withDefaults() Config {
	c.Host = cmp.Or(c.Host, "127.0.0.1")
	c.PortMin = cmp.Or(c.PortMin, 20000)
	c.PortMax = cmp.Or(c.PortMax, 29999)
	c.Tasks = cmp.Or(c.Tasks, defaultTasks)
	c.LogFiles = cmp.Or(c.LogFiles, 3)
	if c.SelfArgs == nil {
		c.SelfArgs = []string{"sample"}
	}
	c.LogBytes = cmp.Or(c.LogBytes, 10<<20)
	c.LogEvery = cmp.Or(c.LogEvery, 5*time.Second)
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	return c
}

// check refuses a configuration that cannot work.
func (c Config) check() error {
	switch {
	case !filepath.IsAbs(c.Dir):
		return fsm.Errorf(fsm.Invalid, "driver", Name, "needs an absolute directory, not %q", c.Dir)
	case c.PortMin < 1 || c.PortMax > 65535 || c.PortMin > c.PortMax:
		return fsm.Errorf(fsm.Invalid, "driver", Name, "has an invalid port range, %d to %d", c.PortMin, c.PortMax).
			WithHint("use a range between 1 and 65535")
	case c.Tasks < 0:
		return fsm.Errorf(fsm.Invalid, "driver", Name, "has a negative limit of tasks")
	case c.LogBytes < 0 || c.LogFiles < 0 || c.LogEvery < 0:
		return fsm.Errorf(fsm.Invalid, "driver", Name, "has a negative log limit")
	}
	return nil
}
