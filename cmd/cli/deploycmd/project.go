package deploycmd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/filecmd"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/cmd/compose"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/input/yamledit"
	"github.com/pacelinehq/paceline/internal/input/yamlfile"
)

const (
	dockerfile   = "Dockerfile"
	dockerignore = ".dockerignore"
	// builtService is the service of a folder that has only a Dockerfile.
	builtService = "web"
	// maxProjectName leaves space for the service in the name of its group.
	maxProjectName = 50
)

// projectText is the Compose file for a Dockerfile. Its arguments are the project, the service and the port.
const projectText = `# The settings of "paceline deploy". "paceline docs compose" explains variables, secrets, volumes and further services.
name: %[1]q
services:
  %[2]s:
    build: .
    expose: [%[3]d]
    environment: {PORT: "%[3]d"}
    deploy: {replicas: 1}
`

var (
	stageLine  = regexp.MustCompile(`(?im)^\s*FROM\s`)
	exposeLine = regexp.MustCompile(`(?im)^\s*EXPOSE\s+(.*)`)
)

func hasOnlyDockerfile(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, dockerfile))
	return err == nil && !filecmd.HasSettings(dir) && compose.FileIn(dir) == ""
}

// draftProject drafts the Compose file of a folder that has only a Dockerfile. The project is named after the folder.
func (s *setup) draftProject(ctx context.Context) error {
	dir, err := filepath.Abs(s.dir)
	if err != nil {
		return err
	}
	name := fsm.Shortened(cmp.Or(fsm.Slug(filepath.Base(dir)), "app"), maxProjectName)
	if s.groups[name+"-"+builtService] != nil {
		return exit.Usagef("the cluster has a group %s-%s, which this folder would replace", name, builtService).
			WithHint("if it is this program, copy the " + filecmd.ComposeFile + " that its first deploy has saved; otherwise rename this folder")
	}

	text, err := textfile.ReadFile(filepath.Join(s.dir, dockerfile), yamlfile.MaxFileBytes)
	if err != nil {
		return spec.AsUsage(err)
	}
	s.containerPort, err = s.choosePort(ctx, "the image", exposedPorts(string(text)))
	if err != nil {
		return err
	}

	s.service = cmp.Or(s.service, builtService)
	s.env.In.Drafts[filepath.Join(s.dir, filecmd.ComposeFile)] = fmt.Sprintf(projectText, name, builtService, s.containerPort)
	return nil
}

// exposedPorts returns the TCP ports that the last stage of a Dockerfile names by their numbers.
func exposedPorts(text string) (ports []int) {
	stages := stageLine.Split(text, -1)
	for _, line := range exposeLine.FindAllStringSubmatch(stages[len(stages)-1], -1) {
		for word := range strings.FieldsSeq(line[1]) {
			if port, err := strconv.Atoi(strings.TrimSuffix(word, "/tcp")); err == nil && !slices.Contains(ports, port) {
				ports = append(ports, port)
			}
		}
	}
	return ports
}

// choosePort returns the port on which a container serves HTTP: that of --container-port, its only one, or the user's answer.
func (s *setup) choosePort(ctx context.Context, subject string, declared []int) (int, error) {
	port := s.containerPort
	if port == 0 && len(declared) == 1 {
		port = declared[0]
	}
	if port == 0 {
		answer, err := s.ask(ctx, "on which port does "+subject+" serve HTTP", "--container-port PORT")
		if err != nil {
			return 0, err
		}
		port, _ = strconv.Atoi(answer) // any other text is no port
	}

	if port < 1 || port > math.MaxUint16 {
		return 0, exit.Usagef("the port of %s must be a number from 1 to %d", subject, math.MaxUint16)
	}
	return port, nil
}

// draftServices gives the hosts or the web port to a service of a Compose project, and chooses the other ports that become public.
func (s *setup) draftServices(ctx context.Context) error {
	services := s.folder.Project.Exposures()
	hasRoute := slices.ContainsFunc(services, func(e compose.Exposure) bool { return e.IsRouted })
	mayBeWebsite := len(services) == 1 || slices.ContainsFunc(services, isLikelyWebsite)
	needsRoute := s.isNew() && !hasRoute && mayBeWebsite

	if len(s.hosts) > 0 || s.service != "" || needsRoute {
		if err := s.draftRoute(ctx, services); err != nil {
			return err
		}
	}
	if err := s.draftPublicPorts(ctx, services); err != nil {
		return err
	}
	return s.draftDockerignore()
}

func isLikelyWebsite(e compose.Exposure) bool { return len(e.Public) > 0 && !e.IsDatabase }

// draftRoute drafts the route of one service, and records it among the services. A published port does not choose among several
// services, because it may be that of a developer's tool, such as a database's web console.
func (s *setup) draftRoute(ctx context.Context, services []compose.Exposure) error {
	var names, routed, likely []string
	for _, e := range services {
		names = append(names, e.Service)
		if e.IsRouted {
			routed = append(routed, e.Service)
		}
		if !e.IsDatabase {
			likely = append(likely, e.Service)
		}
	}
	switch {
	case len(routed) > 0:
		likely = routed
	case len(s.hosts) == 0 && !slices.ContainsFunc(services, isLikelyWebsite): // nothing says that the project is public
		likely = nil
	}

	name, err := s.chooseService(ctx, names, likely)
	k := slices.Index(names, name)
	if err != nil || k < 0 {
		return err
	}

	e := &services[k]
	port, err := s.choosePort(ctx, "service "+name, e.Ports)
	if err != nil {
		return err
	}
	if !slices.Equal(e.Ports, []int{port}) { // a copy of its only port would not follow a change
		if err := s.setExtension(name, "port", strconv.Itoa(port)); err != nil {
			return err
		}
	}

	wasRouted := e.IsRouted
	e.IsRouted, e.Ports = true, []int{port}
	switch {
	case len(s.hosts) > 0:
		return s.draftHosts(e)
	case wasRouted:
		return nil
	}
	return s.draftListener(e)
}

func (s *setup) draftHosts(e *compose.Exposure) error {
	if err := s.checkHosts(e.HasOwnCertificate); err != nil {
		return err
	}
	if err := s.setExtension(e.Service, "hosts", listOf(s.hosts)); err != nil || e.HasHTTPS {
		return err
	}
	return s.setExtension(e.Service, "https", "true")
}

// draftListener gives a service the requests for every host, unless another group has them.
func (s *setup) draftListener(e *compose.Exposure) error {
	for name, g := range s.groups {
		if name != e.Group && servesEveryHost(g.Service) {
			return exit.Usagef("nothing was changed: group %s already gets the requests for every host", name).WithHint("add --host HOST, or --service " + none)
		}
	}

	if s.hasWebPort {
		return s.setExtension(e.Service, "listen", strconv.Itoa(webPort))
	}
	return s.setExtension(e.Service, "listen", "0")
}

func servesEveryHost(s *fsm.Service) bool {
	isShared := func(l fsm.Listener) bool { return l.Port == 0 }
	return s != nil && !s.IsInternal() && len(s.Hosts) == 0 && len(s.PathPrefix) <= 1 && slices.ContainsFunc(s.WithDefaults().Listeners, isShared)
}

// draftPublicPorts saves which ports of each service are public. It asks about those that neither the files nor the cluster have decided.
func (s *setup) draftPublicPorts(ctx context.Context, services []compose.Exposure) error {
	unused := slices.DeleteFunc(slices.Clone(s.publish), func(text string) bool { return text == none })
	for _, e := range services {
		ports := slices.DeleteFunc(slices.Sorted(maps.Keys(e.Public)), func(port int) bool {
			return e.IsRouted && slices.Equal(e.Ports, []int{e.Public[port]}) // the route takes its place
		})
		running := cmp.Or(s.groups[e.Group], &fsm.Group{}).Service.OwnPorts()
		hasNewPort := slices.ContainsFunc(ports, func(port int) bool { return !slices.Contains(running, port) })
		isDecided := len(s.publish) == 0 && (e.HasChosenPorts || !hasNewPort)
		if len(ports) == 0 || isDecided {
			continue
		}

		var chosen []int
		for _, port := range ports {
			isPublic, err := s.publishes(ctx, e.Service, port, slices.Contains(running, port))
			if err != nil {
				return err
			}
			if isPublic {
				chosen = append(chosen, port)
			}
			unused = slices.DeleteFunc(unused, func(text string) bool { return text == strconv.Itoa(port) })
		}
		if err := s.setExtension(e.Service, "publish", listOf(chosen)); err != nil {
			return err
		}
	}

	if len(unused) > 0 {
		return exit.Usagef("--publish has %.64q, which is not among the other ports that the services publish", unused[0])
	}
	return nil
}

// publishes reports whether a port of a service is to be public.
func (s *setup) publishes(ctx context.Context, service string, port int, isPublic bool) (bool, error) {
	switch {
	case len(s.publish) > 0:
		return slices.Contains(s.publish, strconv.Itoa(port)), nil
	case isPublic:
		return true, nil
	}
	return s.agrees(ctx, fmt.Sprintf("open port %d of service %s to everyone, on every node", port, service), "--publish PORT,... or --publish "+none)
}

// setExtension drafts a key of a service's x-paceline.
func (s *setup) setExtension(service, key, value string) error {
	if strings.HasPrefix(value, "[") && s.file != s.folder.Project.Files()[0] { // or Compose would append it to the first file's list
		value = "!override " + value
	}
	return s.set(yamledit.Change{Path: []string{"services", service, "x-paceline", key}, Value: value})
}

// draftDockerignore keeps the files that a deploy writes out of the images, so that a change of a setting makes no new version.
func (s *setup) draftDockerignore() error {
	drafts := s.env.In.Drafts
	if len(drafts) == 0 || !s.folder.Project.BuildsItsDirectory() {
		return nil
	}

	file := filepath.Join(s.dir, dockerignore)
	err := cmp.Or(drafts.AddLine(file, filepath.Base(s.folder.Project.Files()[0])), drafts.AddLine(file, filecmd.OverlayFile("*")))
	if err != nil {
		return exit.Usagef("cannot add the settings to %s: %v", file, err)
	}
	return nil
}
