package source

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/deploy"
	"github.com/pacelinehq/paceline/scaling/driver"
)

const (
	// drainTimeout is how long a save waits for the requests that are running, and trialDrainTimeout how long if one of them may have made it.
	drainTimeout      = 2 * time.Second
	trialDrainTimeout = 10 * time.Second
	// maxDropNotes bounds the notes about a program that gives each file a new name.
	maxDropNotes = 20
	// workDir is the program's PACELINE_DIR, in its scratch directory. No group has this name.
	workDir = "_work"
)

// Cluster is the node that has the programs' driver.
type Cluster struct {
	Node, Zone string
	// API, Traffic and Keys are its addresses, as HOST:PORT.
	API, Traffic, Keys string
	// Scratch is a directory that only the developer can write.
	Scratch string
	// Client calls its API.
	Client *client.Client
}

// Program is a program that runs from its source.
type Program struct {
	options     Options
	path, group string
	// hasLocalhost says that its service gets the requests for localhost.
	hasLocalhost bool
	// turnSecret is the value of PACELINE_TURN_SECRET for its children.
	turnSecret string

	cluster  Cluster
	terminal *terminal
	relay    *relay
	driver   *relayDriver
	ports    *driver.Ports
	address  string
	// linkAddress is where linked programs reach this one.
	linkAddress string
	retries     retries
	spoilt      spoiltStarts
	// loaded is the project whose settings the cluster has, or gets first.
	loaded atomic.Pointer[project]

	// Only [Program.run] uses these. applied is what the cluster last got, and notes what the terminal last said about the settings.
	watcher   watcher
	writes    ownWrites
	applied   []client.Description
	notes     []string
	dropNotes int
	// servedAt is when the newest version began to start or to serve, and hasFailed says that requests get its failure.
	servedAt  time.Time
	hasFailed bool
}

// newProgram reads the program of a group at an absolute path, and fails if it could never start.
func newProgram(all *Programs, o Options, path, group string) (*Program, error) {
	p := &Program{options: o, path: path, group: group, terminal: newTerminal(all.screen), driver: all.driver, ports: all.ports, address: all.address}
	p.relay = &relay{output: p.terminal, scans: make(chan chan struct{}), stopped: make(chan struct{})}
	p.turnSecret = newTurnSecret()
	p.retries.open = map[retry]struct{}{}
	p.writes = ownWrites{dropped: &all.dropped, records: map[string]suspicion{}}
	p.watcher = watcher{settings: filepath.Join(path, settingsFile), onlySettings: o.Attach != 0, outputs: outputFiles(o.Out, os.Stderr)}

	project, err := p.read(io.Discard) // run prints the warnings
	if err != nil {
		return nil, err
	}

	p.loaded.Store(project)
	p.watcher.follow(project)
	if o.Attach == 0 && !project.isGo() && project.build == nil {
		if _, err := project.executable(p.watcher.seen); err != nil {
			return nil, err
		}
	}
	return p, nil
}

// outputFiles describes those writers that are files. One may be in the program's folder, where each line would count as a save.
func outputFiles(writers ...io.Writer) (files []fs.FileInfo) {
	for _, w := range writers {
		file, _ := w.(*os.File)
		if info, err := file.Stat(); err == nil {
			files = append(files, info)
		}
	}
	return files
}

// read reads and checks the project as it is now.
func (p *Program) read(warnings io.Writer) (*project, error) {
	project, err := readProject(p.path, p.group, warnings)
	if err != nil {
		return nil, err
	}

	if project.group.Name != p.group {
		return nil, exit.Usagef("%s no longer has group %s", settingsFile, p.group).WithHint("start paceline dev again")
	}
	if before := p.watcher.project; before != nil && len(p.driver.programs.list) > 1 && before.prefix() != project.prefix() {
		return nil, exit.Usagef("the path prefix has changed, which decides what services share localhost").WithHint("start paceline dev again")
	}

	if p.options.Attach != 0 {
		return project, project.check(true)
	}
	return project, cmp.Or(project.check(false), project.readEnvFile())
}

// run runs one version of the program after the other, until ctx ends. None of its processes is left when it returns.
func (p *Program) run(ctx context.Context) {
	for isSaved := true; ctx.Err() == nil; {
		isSaved = p.runVersion(ctx, isSaved)
		p.spoilt.endStart()
		p.watcher.settle(ctx)
		p.restIfSuspected(ctx)
	}

	stopped := p.target(ctx, nil, errors.New("paceline dev is stopping"))
	p.relay.open(stopped)
	close(p.relay.stopped)
}

// restIfSuspected keeps a program stopped that may have changed its own files. If files change even then, somebody else writes them.
func (p *Program) restIfSuspected(ctx context.Context) {
	isSuspected := p.writes.isOnTrial || p.spoilt.isSuspected()
	p.writes.isOnTrial = false
	if !isSuspected || !async.Sleep(ctx, rest) {
		return
	}

	if changes := p.watcher.changes(); len(changes) > 0 {
		p.spoilt.count = 0
		p.writes.acquit(changes)
		p.watcher.settle(ctx)
	}
}

// runVersion runs the program as it is now, until a save or the end of its instance. Requests are held when it returns.
func (p *Program) runVersion(ctx context.Context, isSaved bool) (isSavedAgain bool) {
	life, end := context.WithCancel(ctx)
	var launching async.Group
	defer launching.Wait()
	defer end()
	defer p.drain(ctx)
	defer p.relay.open(nil)

	states := make(chan state)
	report := func(s state) {
		select {
		case states <- s:
		case <-life.Done():
		}
	}

	p.servedAt, p.hasFailed = time.Now(), false
	l := &launch{Program: p, began: time.Now(), offset: p.terminal.offset()}
	l.serve = func(addresses []string, failure error) { report(state{addresses: addresses, failure: failure}) }
	err := cmp.Or(p.load(ctx, isSaved), p.spoilt.check())
	l.project, l.files = p.watcher.project, p.watcher.seen

	launching.Go(func() {
		if err != nil {
			report(state{failure: err})
			return
		}
		report(l.runForInstance(life))
	})

	if p.options.Attach != 0 { // a save does not end that program, so its requests go on
		return p.serveUntilSave(ctx, states)
	}
	return p.serveUntilSave(life, states)
}

// drain waits for the running requests, for a limited time.
func (p *Program) drain(ctx context.Context) {
	limit := drainTimeout
	if p.writes.isOnTrial {
		limit = trialDrainTimeout
	}
	p.relay.drain(ctx, limit)
}

// state is a step of a launch: it serves at addresses, or has failed. With neither, its instance has ended.
type state struct {
	addresses []string
	failure   error
}

// serveUntilSave passes the states of a launch to the relay, and looks for saves in between.
func (p *Program) serveUntilSave(ctx context.Context, states <-chan state) (isSaved bool) {
	poll := time.NewTimer(p.watcher.interval())
	defer poll.Stop()

	for !isSaved {
		select {
		case s := <-states:
			if s.addresses == nil && s.failure == nil {
				return false
			}
			isSaved = p.holdAfterSave() // a failure may be that of a half-written file
			if !isSaved && ctx.Err() == nil {
				p.show(ctx, s)
			}
		case scanned := <-p.relay.scans:
			isSaved = p.watcher.took < quickScan && p.holdAfterSave()
			close(scanned)
		case <-poll.C:
			isSaved = p.holdAfterSave()
			poll.Reset(p.watcher.interval())
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// holdAfterSave reports whether a file was saved, and then holds new requests.
func (p *Program) holdAfterSave() bool {
	v := p.judge(p.watcher.changes())
	if len(v.dropped) > 0 && p.dropNotes < maxDropNotes {
		p.dropNotes++
		p.terminal.say("the program seems to write %s, which no longer restarts it; a line !NAME in %s keeps a file watched", p.watcher.describe(v.dropped), watchIgnoreFile)
	}
	if len(v.saves) == 0 {
		return false
	}

	p.relay.open(nil)
	files := p.watcher.describe(v.saves)
	p.terminal.say("%s changed", files)
	p.spoilt.noteChange(files, time.Since(p.servedAt))
	if len(v.doubted) > 0 {
		p.terminal.say("if the program itself writes %s, list that in %s", p.watcher.describe(v.doubted), watchIgnoreFile)
	}
	return true
}

// judge tells saves from the program's own writes. After a failure any change is a save, because it may be the fix.
func (p *Program) judge(changes []change) (v verdict) {
	if p.hasFailed {
		for _, c := range changes {
			v.saves = append(v.saves, c.path)
		}
		return v
	}

	age, delay := time.Since(p.servedAt), p.watcher.interval()
	isBusy := p.spoilt.isStarting.Load() || age < afterStart+delay || p.relay.wasBusy(afterRequest+delay)
	return p.writes.judge(changes, isBusy, age)
}

// show sends requests to a version, or gives them its failure.
func (p *Program) show(ctx context.Context, s state) {
	p.relay.open(p.target(ctx, s.addresses, s.failure))
	p.servedAt, p.hasFailed = time.Now(), s.failure != nil
	p.spoilt.endStart()
	if s.failure != nil {
		p.terminal.say("%s\ndev: requests get this error until you save a file", describeFailure(s.failure))
	}
}

func (p *Program) target(life context.Context, addresses []string, failure error) *target {
	project := p.watcher.project
	t := &target{addresses: addresses, isAttached: p.options.Attach != 0, hasTurns: project.template.Turns, life: life}
	t.secrets = project.masker()
	t.isH2C = project.group.Service != nil && project.group.Service.InstanceProtocol == fsm.InstanceH2C

	if failure != nil {
		t.failure = describeFailure(failure)
	}
	if end, hasExited := errors.AsType[*exitError](failure); hasExited {
		t.failure += "\n\n" + end.output
	}
	return t
}

// load reads the settings again, and gives them to the cluster. After a failure the project stays what it was.
func (p *Program) load(ctx context.Context, isSaved bool) error {
	project, err := p.read(p.terminal)
	if err != nil {
		return err
	}
	resources, err := project.resources(p.hosts(project))
	if err != nil {
		return err
	}

	// A save also brings back a group that was deleted or changed through the API. A program keeps its data.
	if isSaved || !reflect.DeepEqual(resources, p.applied) {
		if err := p.apply(ctx, client.ApplyRequest{Items: resources, AdoptData: true}); err != nil {
			return err
		}
		p.applied = resources
	}

	notes := p.notesOn(project)
	for _, note := range notes {
		if !slices.Contains(p.notes, note) {
			p.terminal.say("note: %s", note)
		}
	}
	p.notes = notes

	p.loaded.Store(project)
	p.watcher.follow(project)
	return nil
}

// apply applies a request. Saving the settings confirms their dangerous changes, so it sends the hash of a plan that has some.
func (p *Program) apply(ctx context.Context, req client.ApplyRequest) error {
	plan, err := p.cluster.Client.Plan(ctx, req)
	if err != nil {
		return err
	}

	for _, item := range plan.Items {
		if dangers := deploy.Dangers(item); len(dangers) > 0 {
			p.terminal.say("note: a deploy of this change asks for confirmation: %s", deploy.Describe(item.Ref, dangers))
			req.Plan = plan.Hash
		}
	}
	_, err = p.cluster.Client.Apply(ctx, req)
	return err
}

// notesOn returns how a project runs differently from what its settings say.
func (p *Program) notesOn(project *project) (notes []string) {
	if omitted := abridge(project.omissions()); omitted != "" {
		notes = append(notes, "dev leaves out "+omitted+"; the program gets the variables of your shell")
	}
	if _, others := p.driver.programs.linkVariables(project); len(others) > 0 {
		notes = append(notes, "dev runs no internal service "+abridge(others)+"; add its folder to the command, or set the link's variables in your shell")
	}
	if s := project.group.Service; s != nil && s.RouteByShard != nil && strings.EqualFold(s.RouteByShard.Key, "header:Host") {
		notes = append(notes, "the keys are host names; use NAME."+p.ownHost()+", or accept others with --allow-host")
	}
	for _, group := range project.groups {
		if p.driver.programs.Find(group) == nil {
			notes = append(notes, "to run the new group "+group+", start paceline dev again")
		}
	}

	if p.options.Attach != 0 {
		return notes
	}
	return append(notes, project.secretNotes()...)
}
