package demo

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

const (
	// composeLimit bounds the story on containers, which has three failovers.
	composeLimit = 6 * time.Minute
	// dockerTimeout bounds one command. Ctrl-C interrupts none, or the engine could create a container after the cleanup.
	dockerTimeout = 2 * time.Minute
)

// composeOverride gives the nodes the demo's pace, and keeps Docker from restarting one that has failed.
const composeOverride = `services:
  n1: &demo
    restart: "no"
    environment: {PACELINE_EVALUATION_INTERVAL: 1s, PACELINE_LOG_FORMAT: text}
  n2: *demo
  n3: *demo
`

// anonymousVolume matches the name of a volume that Docker has made for one container.
var anonymousVolume = regexp.MustCompile(`^[0-9a-f]{64}$`)

// The faults that only containers have.
var (
	freeze = fault{
		name: "freeze", result: "frozen", silent: true,
		title: "Freeze the leader with docker pause", repairTitle: "Unpause the frozen node, which still considers itself the leader",
		inject: func(a *agent) error { return docker("pause", a.container) },
		repair: func(a *agent) error { return docker("unpause", a.container) },
	}
	partition = fault{
		name: "partition", result: "cut off", silent: true,
		title: "Disconnect the leader from the network", repairTitle: "Connect the node again",
		inject: func(a *agent) error { return docker("network", "disconnect", a.network, a.container) },
		repair: func(a *agent) error { return docker("network", "connect", "--alias", a.name, a.network, a.container) },
	}
)

// RunCompose plays the failover of [Run] on the containers of a compose file, then a freeze and a partition of the leader.
func RunCompose(ctx context.Context, o Options, file, image string) error {
	p, err := newProject(file, image)
	if err != nil {
		return err
	}

	return run(ctx, o, composeLimit, func(s *story, ctx context.Context) error {
		s.fleet.project = p
		s.say("creating the compose project %s, which is removed at the end", p.name)
		if err := p.create(s.fleet); err != nil {
			return err
		}

		frozen, cutOff := &outage{story: s, fault: freeze}, &outage{story: s, fault: partition}
		return inOrder(ctx, s.playFailover, frozen.begin, frozen.end, cutOff.begin, cutOff.end, s.shrink, s.closeBank)
	})
}

// project is a compose project that shares no container, volume, network or port with another.
type project struct {
	name, image string
	argv        []string // of compose, up to its command
}

// newProject checks that a project can be created.
func newProject(file, image string) (*project, error) {
	if _, err := os.Stat(file); err != nil {
		return nil, fmt.Errorf("cannot read the compose file; run this in a clone of the repository, or set --file: %w", err)
	}
	if err := docker("version"); err != nil {
		return nil, fmt.Errorf("this demo needs a running Docker engine; \"paceline demo\" needs none: %w", err)
	}
	if docker("image", "inspect", "--", image) != nil {
		return nil, fmt.Errorf("there is no image %s; build it with: make image IMAGE=%[1]s", image)
	}

	argv := []string{"docker", "compose"}
	if docker("compose", "version") != nil {
		argv = []string{"docker-compose"}
	}

	name := "paceline-demo-" + strings.ToLower(rand.Text()[:8])
	return &project{name: name, image: image, argv: append(argv, "--project-name", name, "--file", file)}, nil
}

// create makes a container for each of a fleet's nodes, on that node's ports, and generates their cluster key.
func (p *project) create(f *fleet) error {
	override, variables := filepath.Join(f.dir, "override.yml"), filepath.Join(f.dir, "compose.env")
	err := errors.Join(os.WriteFile(override, []byte(composeOverride), 0o644), os.WriteFile(variables, p.variables(f), 0o644))
	if err != nil {
		return err
	}

	p.argv = append(p.argv, "--file", override, "--env-file", variables)

	// In two steps, or Compose 1 would wait for the key's container to complete.
	if err := p.createContainers("key"); err != nil {
		return err
	}
	if err := p.createContainers("n1", "n2", "n3"); err != nil {
		return err
	}

	for _, a := range f.agents {
		a.network = p.name + "_default"
		a.container, err = p.containerOf(a.name)
		if err != nil {
			return err
		}
	}

	if err := p.checkIsolation(); err != nil {
		return err
	}

	key, err := p.containerOf("key")
	if err != nil {
		return err
	}
	return docker("start", "--attach", key)
}

func (p *project) containerOf(service string) (string, error) {
	id, err := output("docker", "ps", "--all", "--quiet", p.filter(), "--filter=label=com.docker.compose.service="+service)
	if err == nil && id == "" {
		err = fmt.Errorf("compose has created no container for %s", service)
	}
	return id, err
}

// variables returns what compose reads instead of the user's .env file.
func (p *project) variables(f *fleet) []byte {
	text := fmt.Appendf(nil, "PACELINE_IMAGE=%s\n", p.image)
	publish := func(variable, addr string) {
		_, port, _ := net.SplitHostPort(addr)
		text = fmt.Appendf(text, "PACELINE_%s=%s\n", variable, port)
	}

	for k, a := range f.agents {
		publish(fmt.Sprint("PORT_", k+1), a.api)
		publish(fmt.Sprint("TRAFFIC_", k+1), a.traffic)
	}

	// The story does not use these three, so any free ports will do.
	publish("REDIS_PORT", f.spare.redis)
	publish("HTTPS_PORT", f.spare.api)
	publish("SERVICE_PORT", f.spare.traffic)
	return text
}

// createContainers has compose create the containers of services, without starting any.
func (p *project) createContainers(services ...string) error {
	_, err := output(slices.Concat(p.argv, []string{"up", "--no-start", "--no-deps", "--no-build"}, services)...)
	return err
}

// filter selects what compose has created for this project.
func (p *project) filter() string { return "--filter=label=com.docker.compose.project=" + p.name }

// checkIsolation refuses a compose file that was edited to use a directory, or a volume or network with a fixed name.
func (p *project) checkIsolation() error {
	const (
		uses    = `{{range .Mounts}}{{println (or .Name .Source)}}{{end}}{{range $name, $_ := .NetworkSettings.Networks}}{{println $name}}{{end}}`
		devices = `{{with .Options}}{{.device}}{{end}}`
	)

	used, err := p.forAll("container", "inspect", "--format", uses)
	if err != nil {
		return err
	}
	bound, err := p.forAll("volume", "inspect", "--format", devices)
	if err != nil {
		return err
	}

	for name := range strings.SplitSeq(used+"\n"+bound, "\n") {
		isOwn := strings.HasPrefix(name, p.name+"_") || anonymousVolume.MatchString(name)
		if !isOwn && name != "" && name != "none" {
			return fmt.Errorf("the compose file uses %s, which may belong to another cluster; set --file to an unchanged docker-compose.yml", name)
		}
	}
	return nil
}

// forAll runs a command of Docker on the project's objects of a kind, if there are any.
func (p *project) forAll(kind string, command ...string) (string, error) {
	list := []string{"docker", kind, "ls", "--quiet", p.filter()}
	if kind == "container" {
		list = append(list, "--all")
	}

	ids, err := output(list...)
	if err != nil || ids == "" {
		return "", err
	}
	return output(slices.Concat([]string{"docker", kind}, command, strings.Fields(ids))...)
}

// remove deletes what compose has created. "compose down --volumes" would also delete an older volume that the file names.
func (p *project) remove() error {
	_, containers := p.forAll("container", "rm", "--force", "--volumes")
	_, networks := p.forAll("network", "rm")
	_, volumes := p.forAll("volume", "rm")
	return errors.Join(containers, networks, volumes)
}

func docker(args ...string) error {
	_, err := output(append([]string{"docker"}, args...)...)
	return err
}

// output runs Docker or compose, without the variables that configure the user's own cluster.
func output(argv ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), dockerTimeout)
	defer cancel()

	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Stderr = &stderr
	cmd.SysProcAttr = ownGroup()
	cmd.WaitDelay = time.Second
	cmd.Env = slices.DeleteFunc(os.Environ(), func(entry string) bool {
		return strings.HasPrefix(entry, "PACELINE_") || strings.HasPrefix(entry, "COMPOSE_")
	})

	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", strings.Join(argv, " "), cmp.Or(ctx.Err(), err), strings.TrimSpace(stderr.String()))
	}
	return strings.TrimSpace(string(out)), nil
}
