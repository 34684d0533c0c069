package node

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/process"
)

// endTimeout is between TERM and KILL when a node ends its instances.
const endTimeout = 2 * time.Second

// endVolumeTimeout is the most that an instance with volumes gets instead.
const endVolumeTimeout = 15 * time.Second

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
	if err := errors.Join(n.addDockerDriver(), n.addWebhookDriver()); err != nil {
		return err
	}
	for _, d := range n.drivers {
		if d.Name() == process.Name && n.cfg.ExposesDockerSocket() {
			n.log.Warn("process driver disabled, because the instance user can open the Docker socket; " + config.DockerSocketRemedy)
			continue
		}
		n.row.Drivers = append(n.row.Drivers, d.Name())
	}

	hasOwnRules := func(d driver.Driver) bool { return d.Name() == process.Name || d.Name() == fsm.DriverDocker }
	if !slices.ContainsFunc(n.env.Drivers, hasOwnRules) { // the flags describe only the built-in drivers of these names
		n.row.Allows = n.cfg.Allows()
	}
	return nil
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
	cfg := process.Config{
		Dir: filepath.Join(n.cfg.DataDir, instancesDir), Private: []string{n.cfg.DataDir}, AlsoPrivate: n.cfg.BackupDir,
		Hidden: n.cfg.HiddenPaths(), ReadOnly: n.cfg.ReadOnlyPaths(),
		Allow: n.cfg.Allow, AllowEnv: n.cfg.Allows().Environment, UID: uid, GID: gid, Tasks: n.cfg.InstanceTasks, Host: n.cfg.InstanceHost(),
		Unpacked: n.unpackedDir(), Volumes: n.volumesDir(), PortMin: from, PortMax: to, SelfArgs: n.cfg.SampleArgs, Node: n.row.Resources, API: n.instanceAPI(), Logger: n.log,
	}

	if n.cfg.UsesPortableDriver(runtime.GOOS) {
		n.log.Warn("using the portable driver, which is for development: instances have no limits or isolation, and stop with this node")
		return process.NewPortable(cfg)
	}
	return process.New(cfg)
}

func (n *Node) closeDrivers() error {
	var problems []error
	for _, d := range n.drivers {
		problems = append(problems, d.Close())
	}
	return errors.Join(problems...)
}

// endInstances ends whatever runs on this node. If all of it has ended, the cluster is
// told, if there still is one.
func (n *Node) endInstances(ctx context.Context) error {
	var (
		wg       sync.WaitGroup
		mu       sync.Mutex
		problems []error
	)
	failed := func(err error) {
		mu.Lock()
		defer mu.Unlock()
		problems = append(problems, err)
	}
	for _, d := range n.drivers {
		if d.Name() == fsm.DriverWebhook { // its list is the whole cluster's
			continue
		}
		list, err := d.List(ctx)
		if err != nil {
			failed(fmt.Errorf("driver %s cannot list its instances, which may still be running: %w", d.Name(), err))
		}
		for _, st := range list {
			if st.Phase == driver.Running {
				wg.Go(func() {
					if _, err := d.Stop(ctx, st.ID, n.endSpec(st)); err != nil {
						failed(fmt.Errorf("instance %s may still be running: %w", st.ID, err))
					}
				})
			}
		}
	}
	wg.Wait()
	if len(problems) == 0 {
		n.reportEnded(ctx)
	}
	return errors.Join(problems...)
}

// endSpec is how an instance is stopped when its node ends all of them. One with volumes gets its template's signal, so that it saves its data.
func (n *Node) endSpec(st driver.Status) driver.StopSpec {
	spec := driver.StopSpec{Term: st.Term, Signal: "TERM", Timeout: endTimeout}

	s := n.cluster.State()
	row, err := s.InstanceOrRun(st.ID)
	if err != nil {
		return spec
	}
	t, err := s.TemplateAt(row.Template, row.Version)
	if err != nil || len(t.Volumes) == 0 {
		return spec
	}

	rule := t.StopOrDefault()
	spec.Signal, spec.SignalAll, spec.SignalIsDefault = rule.Signal, rule.SignalAll, t.Stop == nil || t.Stop.Signal == ""
	spec.Timeout = min(rule.Timeout.Std(), endVolumeTimeout)
	return spec
}
