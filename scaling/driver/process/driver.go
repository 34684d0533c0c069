//go:build linux

package process

import (
	"context"
	"os"

	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/instance/instancelog"
)

// Driver runs processes. See [New].
type Driver struct {
	registry
	cgroups *cgroups
	memory  int64
	nice    int     // of instances
	homes   string  // where instances have their working directories
	secrets string  // and their secrets
	base    sandbox // see [Driver.sandbox]
	refusal error   // see [Driver.Ping]
	table   procTable
	callers *callers
	logs    *instancelog.Supervisor
}

var _ driver.Driver = (*Driver)(nil)

// New opens the driver on its directory and adopts the processes that an
// earlier driver started there. It refuses a directory that is in use.
func New(cfg Config) (*Driver, error) {
	cfg = cfg.withDefaults()
	d := &Driver{nice: instanceNice(), homes: cfg.Dir, callers: newCallers(), memory: cfg.Node.MemoryMiB << 20}
	if err := d.open(cfg, cfg.dirMode()); err != nil {
		return nil, err
	}

	d.cgroups = findCgroups(cfg.Cgroup)
	d.logs = instancelog.NewSupervisor(instancelog.Log{Dir: cfg.Dir, Bytes: cfg.LogBytes, Files: cfg.LogFiles}, d.log, d.lower)
	if d.memory == 0 {
		d.memory = machineMemory()
	}
	if d.cgroups.why != "" {
		d.log.Info("running instances without cgroups; only their nice value protects this node's CPU time", "nice", d.nice, "reason", d.cgroups.why)
	} else if d.cgroups.pids == "" {
		d.log.Info("instances have no limit of processes and threads: this node cannot use the pids cgroup")
	}
	if at := cfg.openData(); at != "" {
		d.homes = cfg.user().openTemp()
		d.log.Info("instances cannot reach the data directory, so their working directories are elsewhere; chmod o+x would give them access",
			"directory", d.homes, "closed", at, "uid", cfg.UID)
	}
	d.secrets = secretsDir()
	d.openSandbox()
	if err := d.adoptAll(); err != nil {
		_ = d.Close()
		return nil, err
	}
	d.endStalePauses()
	d.wg.Go(func() { d.logs.Run(d.ctx) })
	d.wg.Go(d.rotateLogs)
	if os.Getpid() == 1 {
		d.wg.Go(d.reapOrphans)
	}
	return d, nil
}

// dirMode lets another user's instances reach their working directory.
func (c Config) dirMode() os.FileMode {
	if c.user().own() {
		return 0o700
	}
	return 0o711
}

// Start implements [driver.Driver].
func (d *Driver) Start(ctx context.Context, s driver.Spec) (driver.Status, error) {
	return d.start(ctx, s, d.launch)
}

// Ping returns the error with which the driver refuses all new instances, or nil. See [Config.RequireConfinement].
func (d *Driver) Ping(context.Context) error { return d.refusal }

// Remove implements [driver.Driver].
func (d *Driver) Remove(_ context.Context, id string) error { return d.remove(id, d.hasSurvivors) }

// Close implements [driver.Driver]: the processes run on.
func (d *Driver) Close() error { return d.close(d.logs.Close) }
