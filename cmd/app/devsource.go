package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/app/source"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

const maxPort = 65535

// openPrograms reads the programs of `paceline dev PATH`, if there is a path.
func (o *devOptions) openPrograms(args []string, hasAttach bool, out io.Writer) (err error) {
	isClusterPort := o.attach >= o.base && o.attach < o.base+config.PortSpan
	switch {
	case len(args) == 0 && hasAttach:
		return exit.Usagef("--attach needs the program's folder, for its settings").WithHint("for example: paceline dev ./cart --attach 8080")
	case len(args) == 0 && len(o.hosts) > 0:
		return exit.Usagef("--allow-host needs a program's folder").WithHint("a service that you deploy takes its hosts from paceline deploy --host")
	case len(args) == 0:
		return nil
	case slices.Contains(args, ""): // an unset variable must not run the current directory
		return exit.Usagef("PATH is empty").WithHint("for the current directory: paceline dev .")
	case hasAttach && (o.attach < 1 || o.attach > maxPort || isClusterPort):
		return exit.Usagef("--attach must be the port on which your program listens: from 1 to %d, and not among the cluster's ports from %d on", maxPort, o.base)
	}

	hosts := make([]string, len(o.hosts))
	for k, host := range o.hosts {
		hosts[k] = strings.ToLower(host)
		if host == "" || host == "*" || strings.ContainsAny(host, ":/ ") {
			return exit.Usagef("--allow-host %q is not a host name", host).WithHint("omit the scheme and the port, as in shop.test or '*.shop.test'")
		}
	}

	o.paths = args
	for _, path := range o.paths {
		if err := o.checkApart(path); err != nil {
			return err
		}
	}

	o.programs, err = source.Open(source.Options{Paths: o.paths, Attach: o.attach, Hosts: hosts, Out: out})
	return err
}

// checkApart refuses a directory that the API writes if it is inside a PATH, or has that inside. The program might run or serve
// what is written there, and a deploy of its folder would upload the cluster's key.
func (o *devOptions) checkApart(named string) error {
	path := resolved(filepath.Clean(named))
	for _, dir := range []struct{ use, path string }{{"data", o.dataDir}, {"backup", o.backupDir}} {
		if dir.path != "" && (isWithin(resolved(dir.path), path) || isWithin(path, resolved(dir.path))) {
			return exit.Usagef("--%s-dir %s overlaps %s, so the API could write the program's files", dir.use, dir.path, named).
				WithHint("choose a directory beside the program's folder, such as " + o.suggestedDir(dir.use))
		}
	}

	if isWithin(resolved(os.TempDir()), path) {
		return exit.Usagef("%s contains the temporary directory, which dev writes", named).WithHint("move the program into a folder of its own")
	}
	return nil
}

// resolved returns an absolute path without links. Its end need not exist.
func resolved(path string) string {
	if !filepath.IsAbs(path) {
		dir, _ := os.Getwd()                           // without one, the path cannot be used either
		path = dir + string(filepath.Separator) + path // not cleaned: ".." may follow a link
	}
	if target, err := filepath.EvalSymlinks(path); err == nil {
		return target
	}

	parent, name := filepath.Split(strings.TrimRight(path, string(filepath.Separator)))
	if parent == "" {
		return path
	}
	return filepath.Join(resolved(parent), name)
}

func isWithin(path, dir string) bool {
	relative, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(relative)
}

// environment returns what a node gets beside its configuration. Only the first one has the programs' driver.
func (o *devOptions) environment(i int) (env node.Environment) {
	if o.programs == nil {
		return env
	}

	env.ObserveTurn = o.programs.ObserveTurn
	env.WrapTurnSender = o.programs.WrapTurnSender
	if i == 0 {
		env.Drivers = append(env.Drivers, o.programs.Driver())
	}
	return env
}

// keepDevPrograms is [keepDev] with programs, which it stops before it returns.
func keepDevPrograms(ctx context.Context, o devOptions, nodes []*node.Node, scratch string) error {
	first := nodes[0]
	c, err := client.New(client.Config{Endpoints: []string{first.API()}})
	if err != nil {
		return err
	}

	if err := deleteFormerPrograms(ctx, c, first, o.programs); err != nil && ctx.Err() == nil {
		return err
	}

	cluster := source.Cluster{
		Node: devNodeName(0), Zone: "a", API: first.API(), Traffic: first.Traffic(), Scratch: scratch, Client: c,
		Keys: net.JoinHostPort(devInternalAddr(0), strconv.Itoa(first.KeysPort())),
	}

	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() {
		defer cancel()
		ended <- o.programs.Run(ctx, cluster)
	}()

	awaitReplay := o.replay.start(ctx, cancel)

	err = keepDev(ctx, nodes)
	cancel()
	return errors.Join(err, <-ended, awaitReplay())
}

// deleteFormerPrograms deletes the groups that an earlier dev has left in the data directory, and waits until their routes are free.
// Only a single program keeps its group: several may have exchanged their hosts. All durable keys stay.
func deleteFormerPrograms(ctx context.Context, c *client.Client, n *node.Node, programs *source.Programs) error {
	ctx, cancel := context.WithTimeout(ctx, devReady)
	defer cancel()

	st := n.Cluster().State()
	for name, g := range st.Groups.All() {
		t, err := st.TemplateAt(g.Template, g.Version)
		if err != nil || t.Driver != programs.Driver().Name() || slices.Equal(programs.Groups(), []string{name}) {
			continue
		}

		_, err = c.DeleteGroup(ctx, name)
		for err == nil && async.Sleep(ctx, 10*time.Millisecond) {
			_, err = c.GetGroup(ctx, name)
		}
		if client.CodeOf(err) != fsm.NotFound {
			return fmt.Errorf("cannot delete group %s, which an earlier dev has run: %w", name, cmp.Or(err, ctx.Err()))
		}
	}
	return nil
}

// programHints returns the banner of `paceline dev PATH`.
func programHints(o devOptions, api string) string {
	var deploys []string
	for _, path := range o.paths {
		deploys = append(deploys, o.programs.DeployCommand(path))
	}

	stop := "press Ctrl-C to stop"
	if advice := o.dataDirAdvice(); advice != "" {
		stop += ", which discards the keys; " + advice + " would keep them"
	}

	lines := []string{
		"open http://" + api + "/ui/ in a browser for the web UI",
		"to deploy to a real cluster: " + strings.Join(deploys, " && "),
		stop,
		"", "",
	}
	if needsEndpoint(api) {
		lines = slices.Insert(lines, 1, "to use this cluster in another terminal: export PACELINE_ENDPOINTS="+api)
	}
	return strings.Join(lines, "\n")
}
