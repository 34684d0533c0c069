package node

import (
	"context"
	"errors"
	"path/filepath"
	"runtime"
	"slices"

	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/monitoring/conditions"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
	"github.com/pacelinehq/paceline/scaling/deploy/permit"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/process"
)

// drivers are those that run the node's instances.
type drivers []driver.Driver

// newDrivers takes the drivers of the environment and makes the built-in one,
// unless another has its name, and those of the configuration.
func (n *Node) newDrivers() error {
	n.drivers = slices.Clone(n.env.Drivers)
	if !slices.ContainsFunc(n.drivers, func(d driver.Driver) bool { return d.Name() == process.Name }) {
		d, err := n.newProcessDriver()
		if err != nil {
			return err
		}
		n.drivers = append(n.drivers, d)
	}
	if err := errors.Join(n.addDockerDriver(), n.drivers.addWebhook(n.cfg.Webhook, n.cluster.State)); err != nil {
		return err
	}

	relaunch := relaunchGuard{cfg: &n.cfg, env: &n.env}
	if err := relaunch.check(n.drivers); err != nil {
		return err
	}

	if !n.cfg.PrivateInstances() {
		n.log.Warn("this node starts no instances, because they would listen on a public address; restart it with "+permit.PrivateFlags, "address", n.cfg.InstanceHost())
	}

	n.row.Drivers = []string{} // the API never has null here
	for _, d := range n.drivers {
		switch {
		case d.Name() == process.Name && n.cfg.ExposesDockerSocket():
			n.log.Warn("process driver disabled, because the instance user can open the Docker socket; " + config.DockerSocketRemedy)
		case isUnusedAndRefusing(d): // it has logged why
		default:
			n.row.Drivers = append(n.row.Drivers, d.Name())
		}
	}

	hasOwnRules := func(d driver.Driver) bool { return d.Name() == process.Name || d.Name() == fsm.DriverDocker }
	if !slices.ContainsFunc(n.env.Drivers, hasOwnRules) { // the flags describe only the built-in drivers of these names
		n.row.Allows = n.cfg.Allows()
	}

	n.components.add(n.drivers.component(n.row.Drivers))
	return nil
}

// isUnusedAndRefusing reports whether the process driver refuses new instances and has no running one. A node
// that is only for containers or keys then has no problem. A driver with running instances must stay
// listed, or every-node groups would stop them; its check reports the refusal.
func isUnusedAndRefusing(d driver.Driver) bool {
	if refusalOf(d) == nil {
		return false
	}

	instances, err := d.List(context.Background())
	isRunning := func(st driver.Status) bool { return st.Phase == driver.Running }
	return err == nil && !slices.ContainsFunc(instances, isRunning)
}

// named returns the drivers that have one of some names.
func (ds drivers) named(names []string) drivers {
	return slices.DeleteFunc(slices.Clone(ds), func(d driver.Driver) bool { return !slices.Contains(names, d.Name()) })
}

func (n *Node) newProcessDriver() (driver.Driver, error) {
	from, to, err := n.cfg.PortRange()
	if err != nil {
		return nil, err
	}
	uid, gid, err := n.cfg.ProcessUser(n.log)
	if err != nil {
		return nil, err
	}
	api := ""
	if !n.env.NoAPI {
		api = "http://" + n.cfg.LocalAPI()
	}
	cfg := process.Config{
		Dir: filepath.Join(n.cfg.DataDir, instancesDir), Private: []string{n.cfg.DataDir}, AlsoPrivate: n.cfg.BackupDir,
		Hidden: n.cfg.HiddenPaths(), ReadOnly: n.cfg.ReadOnlyPaths(), RequireConfinement: !n.cfg.AllowUnconfined,
		Allow: n.cfg.Allow, AllowEnv: n.cfg.Allows().Environment, UID: uid, GID: gid, Tasks: n.cfg.InstanceTasks, Host: n.cfg.InstanceHost(),
		Unpacked: filepath.Join(n.cfg.DataDir, unpackedDir), Volumes: n.env.volumesDir(n.cfg.DataDir), PortMin: from, PortMax: to, SelfArgs: n.cfg.SampleArgs, Node: n.row.Resources, API: api, Logger: n.log,
		TrustsDeployers: n.cfg.TrustsProcesses(),
	}

	if n.cfg.UsesPortableDriver(runtime.GOOS) {
		n.log.Warn("using the portable driver, which is for development: instances have no limits or isolation, and stop with this node")
		return process.NewPortable(cfg)
	}
	return process.New(cfg)
}

// userReporter is a driver that knows which of its instances have another user than new ones get.
type userReporter interface {
	OtherUsers() (current map[string]int, next int)
}

// component checks the drivers that the node lists, and reports the instances that have another user.
func (ds drivers) component(listed []string) component {
	users := map[string]diagnosis.UserChange{} // it does not change: only instances that were adopted at the start can have another user
	c := component{name: "drivers", report: func(r *diagnosis.Report) { r.Users = users }}

	for _, d := range ds.named(listed) {
		if pinger, ok := d.(conditions.Pinger); ok {
			c.checks = append(c.checks, conditions.Driver(pinger))
		}
	}

	for _, d := range ds {
		if reporter, ok := d.(userReporter); ok {
			current, next := reporter.OtherUsers()
			for id, uid := range current {
				users[id] = diagnosis.UserChange{Current: uid, Next: next}
			}
		}
	}
	return c
}

// rootDirReporter is a driver whose engine has a disk of its own.
type rootDirReporter interface {
	RootDir(ctx context.Context) string
}

// dockerDir returns where Docker keeps its images, or "".
func (ds drivers) dockerDir(ctx context.Context) string {
	for _, d := range ds {
		if reporter, ok := d.(rootDirReporter); ok {
			return reporter.RootDir(ctx)
		}
	}
	return ""
}

func (ds drivers) close() error {
	var problems []error
	for _, d := range ds {
		problems = append(problems, d.Close())
	}
	return errors.Join(problems...)
}
