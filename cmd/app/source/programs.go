package source

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// firstPort and lastPort bound the ports of children. They follow those of the nodes' instances.
const firstPort, lastPort = 28000, 28999

// Options are what the command line says about the programs.
type Options struct {
	// Paths are folders, or single executables. A folder's settings may have several programs.
	Paths []string
	// Attach is the port on which the developer runs the first program; 0 lets dev run it.
	Attach int
	// Hosts are more names under which requests may arrive, as under localhost.
	Hosts []string
	Out   io.Writer
}

// Programs are the programs of one dev, each with a group of its own.
type Programs struct {
	list   []*Program
	driver *relayDriver
	screen *screen
	ports  *driver.Ports
	// address is the PACELINE_ADDRESS of children.
	address string
	// dropped has the paths that a program writes. Programs may share a folder.
	dropped sync.Map
}

// Open reads the programs' settings, and fails if one could never start. It runs nothing.
func Open(o Options) (*Programs, error) {
	all := &Programs{screen: &screen{out: o.Out}, ports: driver.NewPorts(loopback, firstPort, lastPort, os.Getpid())}
	all.address = childAddress()
	all.driver = &relayDriver{programs: all, instances: map[string]*instance{}, running: map[string]*instance{}}

	for _, path := range o.Paths {
		if err := all.addPath(o, path); err != nil {
			return nil, err
		}
	}

	if len(all.list) > 1 {
		for _, p := range all.list {
			p.terminal.setPrefix(p.group + " | ")
		}
	}
	return all, nil
}

// addPath adds the programs of one path.
func (all *Programs) addPath(o Options, path string) error {
	path, err := filepath.Abs(path)
	if err != nil {
		return err
	}
	first, err := readProject(path, "", io.Discard) // Run prints the warnings
	if err != nil {
		return err
	}

	for _, group := range first.groups {
		if len(all.list) > 0 {
			o.Attach = 0
		}

		p, err := newProgram(all, o, path, group)
		if err != nil {
			return err
		}
		if err := all.add(p); err != nil {
			return err
		}
	}
	return nil
}

// add appends a program whose names are free. It gets localhost unless an earlier service has the same path prefix.
func (all *Programs) add(p *Program) error {
	const hint = "name each folder once, and give each program its own names in " + settingsFile
	own := p.watcher.project
	p.hasLocalhost = true

	for _, earlier := range all.list {
		other := earlier.watcher.project
		switch {
		case earlier.group == p.group:
			return exit.Usagef("%s and %s both have group %s", earlier.path, p.path, p.group).WithHint(hint)
		case earlier.path != p.path && other.template.Name == own.template.Name:
			return exit.Usagef("%s and %s both have template %s", earlier.path, p.path, own.template.Name).WithHint(hint)
		}

		if other.group.Service != nil && other.prefix() == own.prefix() {
			p.hasLocalhost = false
		}
	}

	all.list = append(all.list, p)
	return nil
}

// Find returns the program of a group; nil if there is none.
func (all *Programs) Find(group string) *Program {
	n := slices.IndexFunc(all.list, func(p *Program) bool { return p.group == group })
	if n < 0 {
		return nil
	}
	return all.list[n]
}

// Groups returns the names of the programs' groups, in the order of their paths.
func (all *Programs) Groups() (names []string) {
	for _, p := range all.list {
		names = append(names, p.group)
	}
	return names
}

// DeployCommand returns the command that deploys the programs of one of the paths.
func (all *Programs) DeployCommand(path string) string {
	absolute, _ := filepath.Abs(path) // as in Open
	p := all.list[slices.IndexFunc(all.list, func(p *Program) bool { return p.path == absolute })]

	path = filepath.Clean(path)
	if path != "." && filepath.IsLocal(path) { // a bare word would be a group's name
		path = "./" + path
	}

	switch {
	case p.loaded.Load().settings == "":
		return "paceline deploy " + p.group + " " + output.ShellWord(path) + " --route"
	case path == ".":
		return "paceline deploy"
	}
	return "paceline deploy " + output.ShellWord(path)
}

// Driver returns the driver of the programs' instances, for one node.
func (all *Programs) Driver() driver.Driver { return all.driver }

// ObserveTurn prints the line of a program's turn, and remembers a failed alarm or message for its next version.
func (all *Programs) ObserveTurn(o turns.Outcome) {
	p := all.Find(o.Group)
	if p == nil {
		return
	}

	p.retries.note(o)
	p.terminal.printLine(turnLine(o))

	isNoted := map[string]bool{"": true, o.Group: true}
	for _, m := range o.Effects.Send {
		if o.Err == nil && !isNoted[m.Group] {
			isNoted[m.Group] = true
			all.noteRefusal(p, o.Key, m.Group)
		}
	}
}

// noteRefusal explains why a key's messages to another group wait, if they do. They cause no turn, which would have a line.
func (all *Programs) noteRefusal(sender *Program, key, group string) {
	receiver := all.Find(group)
	if receiver == nil {
		sender.terminal.say("note: dev does not run group %s, so messages to it wait; add its folder to the command", group)
		return
	}

	if missing := receiver.loaded.Load().missingToReceive(sender.group); missing != "" {
		sender.terminal.say("note: messages to group %s wait until it has %s", group, missing)
		receiver.retries.add(retry{key: key, group: sender.group})
	}
}

// Run runs the programs until ctx ends. None of their processes is left when it returns.
func (all *Programs) Run(ctx context.Context, c Cluster) error {
	var problems error
	for _, p := range all.list {
		p.cluster = c
		p.cluster.Scratch = filepath.Join(c.Scratch, p.group)
		problems = errors.Join(problems, os.MkdirAll(filepath.Join(p.cluster.Scratch, workDir), 0o700))
	}
	if problems != nil {
		return problems
	}

	for _, p := range all.list { // a save can make any service internal
		stop, err := p.serveLinks()
		if err != nil {
			return err
		}
		defer stop()
	}

	var running async.Group
	for _, p := range all.list {
		running.Go(func() { p.run(ctx) })
		if p.options.Attach == 0 {
			running.Go(func() { p.runCrons(ctx) })
		}
	}
	running.Wait()
	return nil
}
