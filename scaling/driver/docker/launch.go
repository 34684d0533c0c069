package docker

import (
	"cmp"
	"context"
	"maps"
	"net"
	"slices"
	"strconv"

	"github.com/containerd/errdefs"
	containertypes "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/instance/innerprobe"
)

// secretsMount is $PACELINE_SECRETS in a container.
const secretsMount = "/run/paceline-secrets"

// Start implements [driver.Driver].
func (d *Driver) Start(ctx context.Context, s driver.Spec) (driver.Status, error) {
	if err := driver.CheckID(s.ID); err != nil {
		return driver.Status{}, err
	}
	if err := d.lock(ctx, s.ID); err != nil {
		return driver.Status{}, err
	}
	defer d.unlock(s.ID)
	c, err := d.adopt(ctx, s.ID)
	switch {
	case err != nil:
		err = driver.NotBegun(err)
	case c == nil:
		c, err = d.launch(ctx, s)
		if _, isAsked := d.startsAsked.LoadAndDelete(s.ID); err != nil && !isAsked {
			err = driver.NotBegun(err)
		}
	case c.hasEnded():
		err = fsm.Errorf(fsm.Conflict, "instance", s.ID, "has already run and cannot be restarted")
	default:
		err = c.fence(s.Term)
	}
	if err != nil {
		return driver.Status{}, err
	}
	return c.current().Status, nil
}

// launch starts a new container, or leaves nothing behind.
func (d *Driver) launch(ctx context.Context, s driver.Spec) (*container, error) {
	d.starting.RLock()
	defer d.starting.RUnlock()
	if s.Isolated {
		s.SecurityGroups = nil
	}
	if err := cmp.Or(d.checkNesting(s), d.checkNetworks(ctx, s.SecurityGroups)); err != nil {
		return nil, err
	}
	img, err := d.obtainImage(ctx, s)
	if err == nil {
		err = checkAnonymousVolumes(s, img)
	}
	if err != nil {
		return nil, err
	}
	d.warnOfAnonymousVolumes(s, img)

	owner, who, err := d.chooseUsers(ctx, s, img)
	if err != nil {
		return nil, err
	}
	s.Mounts.Volumes, err = d.fillVolumes(ctx, s, img, owner)
	if err == nil {
		err = d.openVolumes(ctx, s, img, owner)
	}
	if err != nil {
		return nil, err
	}

	ports, err := d.takePorts(s, img)
	if err != nil {
		return nil, err
	}
	defer d.releasePorts(ports) // the engine listens on them by then
	c := d.newContainer(s.ID)
	req, err := d.describe(s, img, who, ports)
	if err != nil {
		return nil, err
	}
	if req.Config.Env, err = s.Expanded(req.Config.Env); err != nil {
		return nil, err
	}
	if s.Isolated {
		isolate(req, s)
	}
	if err = d.run(ctx, c, s, req); err == nil {
		d.add(c)
		return c, nil
	}
	undo, cancel := context.WithTimeout(context.WithoutCancel(ctx), briefly)
	defer cancel()
	_ = c.remove(undo) // or a sweep finds it
	if console := c.console.Swap(nil); console != nil {
		console.Close()
	}
	switch {
	case mentions(err, "address already in use", "port is already allocated"):
		err = fsm.Errorf(fsm.Unavailable, "port", portsText(ports), "is in use on %s", s.Host(d.cfg.Host))
	case mentions(err, "no space left", "bind source path"):
	case mentions(err, "setting rlimit"):
		err = fsm.Errorf(fsm.Forbidden, "container", "", "has ulimits above those that the engine of node %s can set; lower them, or bound them with --docker-max-limit: %v", d.cfg.Node, err)
	case refusedAs(err, errdefs.ErrInvalidArgument), mentions(err, "no command specified", "unable to find user", "unable to find group"):
		err = fsm.Errorf(fsm.Invalid, "container", "", "cannot start: %v", err)
	case refusedAs(err, errdefs.ErrInternal):
		err = driver.UnknownLaunch(err)
	}
	return nil, err
}

// run creates the container, connects it to its networks, and starts it.
func (d *Driver) run(ctx context.Context, c *container, s driver.Spec, req client.ContainerCreateOptions) error {
	if err := c.addFiles(req, s); err != nil {
		return err
	}
	d.addVolumes(req, s.Mounts.Volumes)
	d.noteSELinux(ctx, req)
	d.dropIgnoredDiskLimit(ctx, req, s.ID)

	d.addOwnNames(req, s)
	req.Name = c.name
	describeConsole(&req, s.Console)
	create := func(ctx context.Context, api *client.Client) error {
		_, err := api.ContainerCreate(ctx, req)
		return err
	}
	err := d.launchCall(ctx, c, create)
	if mentions(err, "storage-opt", "storage opt", "quota") {
		d.dropDiskLimit(req, s.ID, err.Error())
		err = d.launchCall(ctx, c, create)
	}

	for k := 1; k < len(s.SecurityGroups) && err == nil; k++ {
		err = d.engine.call(ctx, func(ctx context.Context, api *client.Client) error {
			_, err := api.NetworkConnect(ctx, s.SecurityGroups[k], client.NetworkConnectOptions{Container: c.name})
			return err
		})
	}
	if err == nil {
		err = d.joinNames(ctx, c, s)
	}
	if err == nil {
		err = c.addProbe(ctx, s)
	}
	if err == nil {
		err = d.start(ctx, c, s.Console)
	}
	if err != nil {
		return err
	}
	found, err := c.inspect(ctx)
	if err == nil {
		c.begin(found, false)
	}
	return err
}

// checkNetworks refuses networks that the operator has not allowed, and the host's own under any name.
func (d *Driver) checkNetworks(ctx context.Context, names []string) error {
	for _, name := range names {
		if !slices.Contains(d.cfg.Networks, name) {
			return fsm.Errorf(fsm.Forbidden, "network", name, "is not allowed on this node; start the node with --docker-allow-network %s", name)
		}
		found, err := d.inspectNetwork(ctx, name)
		if err != nil {
			return err
		}
		if found.Driver == "host" || found.Driver == "null" {
			return fsm.Errorf(fsm.Forbidden, "network", name, "has type %s, which instances may not use; create a network with `docker network create`", found.Driver)
		}
	}
	return nil
}

// describe returns the container of an instance. Of all that concerns the host, a template
// decides only its limits, its port and its checked networks.
func (d *Driver) describe(s driver.Spec, img image, who runAs, ports fsm.PublishedPorts) (client.ContainerCreateOptions, error) {
	inner, portName := innerPort(s, img)
	config := &containertypes.Config{
		Image: img.reference, User: who.user, Cmd: slices.Clone(s.Args), Env: environment(s, inner),
		Healthcheck: &containertypes.HealthConfig{Test: []string{"NONE"}},
		Labels: map[string]string{
			labelOwner: d.owner, labelInstance: s.ID, labelGroup: s.Group, labelTerm: strconv.FormatUint(s.Term, 10),
			labelAddress: net.JoinHostPort(s.Host(d.cfg.Host), strconv.Itoa(ports[0].Node)), labelLimits: "docker engine", labelPortName: portName,
			labelUserNote: who.note, labelCheck: checkLabel(s, img), labelCheckStart: checkStartLabel(s, img),
		},
	}
	if !settingsOf(s).NoPortVariable {
		driver.ExpandPort(config.Cmd, inner)
	}

	req := client.ContainerCreateOptions{Config: config, HostConfig: d.confine(s, who)}
	applySettings(req, s)
	d.applyLimits(req, s)
	return req, publish(req, s.Host(d.cfg.Host), ports)
}

// confine returns the privileges and limits of an instance's container.
func (d *Driver) confine(s driver.Spec, who runAs) *containertypes.HostConfig {
	host := &containertypes.HostConfig{
		NetworkMode: defaultNetwork, SecurityOpt: []string{"no-new-privileges"}, CapDrop: []string{"ALL"}, CapAdd: d.capabilities(s, who),
		Resources: containertypes.Resources{
			NanoCPUs: int64(s.Resources.CPU * 1e9), Memory: s.Resources.MemoryMiB << 20, MemorySwap: s.Resources.MemoryMiB << 20,
		},
		OomScoreAdj: driver.OOMScoreAdj,
		LogConfig:   containertypes.LogConfig{Type: "json-file", Config: map[string]string{"max-size": "2m", "max-file": "2"}},
	}

	if len(s.SecurityGroups) > 0 {
		host.NetworkMode = containertypes.NetworkMode(s.SecurityGroups[0])
	}
	if size := s.Resources.StorageGiB; size > 0 {
		host.StorageOpt = map[string]string{"size": strconv.FormatInt(size, 10) + "G"}
	}
	return host
}

func environment(s driver.Spec, port int) (list []string) {
	env := map[string]string{}
	maps.Copy(env, s.Environment)
	maps.Copy(env, map[string]string{
		"PACELINE_ADDRESS": "0.0.0.0", "PACELINE_INSTANCE": s.ID, "PACELINE_GROUP": s.Group, "PACELINE_ZONE": s.Zone, "PACELINE_NODE": s.Node,
	})
	if !settingsOf(s).NoPortVariable {
		env["PORT"] = strconv.Itoa(port)
	}
	if s.Isolated {
		env[innerprobe.PortVariable] = strconv.Itoa(port)
	}
	if s.UserData != "" {
		env["PACELINE_USER_DATA"] = s.UserData
	}
	if len(s.Files) > 0 {
		env["PACELINE_SECRETS"] = secretsMount
	}
	for _, name := range slices.Sorted(maps.Keys(env)) {
		list = append(list, name+"="+env[name])
	}
	return list
}
