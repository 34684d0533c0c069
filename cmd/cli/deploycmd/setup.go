package deploycmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/filecmd"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/yamledit"
	"github.com/pacelinehq/paceline/internal/sys/userfile"
)

// webPort is the port of a URL that names none.
const webPort = 80

// setup turns the flags of a folder's deploy, and the user's answers, into changes of the folder's files. So the next deploy needs neither.
type setup struct {
	env *command.Env
	c   *client.Client
	dir string

	// These are the flags.
	hosts, publish                     []string
	service                            string
	containerPort                      int
	acceptsTerms, isDryRun, ignoresDNS bool

	// folder has the settings before the changes, and groups are those of the cluster.
	folder *filecmd.Folder
	groups map[string]*fsm.Group
	// file gets the changes.
	file string
	// hasWebPort says that the nodes can serve a service without HTTPS on [webPort].
	hasWebPort bool
	// needsCA says that the hosts get their certificates through ACME, and lacksCA that the user has accepted one for the cluster.
	needsCA, lacksCA bool
	// undo restores the [dockerignore]; it is nil unless that file was changed for a deploy that is not yet accepted.
	undo func() error
}

func setupFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.String("service", "", "for a folder, the `name` of the service that gets the host, or port 80; "+none+" for no service")
	f.StringSlice("publish", nil, "for a Compose project, its other `ports` that become public on every node, or "+none)
	f.Bool("accept-terms", false, "for a folder with --host, accept the terms of Let's Encrypt, unless the cluster has a CA")
	command.CompleteNothing(cmd, "service", "publish")
}

func newSetup(env *command.Env, c *client.Client, cmd *cobra.Command, dir string) (*setup, error) {
	s, flags := &setup{env: env, c: c, dir: dir}, cmd.Flags()
	s.service, _ = flags.GetString("service")
	s.publish, _ = flags.GetStringSlice("publish")
	s.acceptsTerms, _ = flags.GetBool("accept-terms")
	s.isDryRun, _ = flags.GetBool("dry-run")
	s.containerPort, _ = strconv.Atoi(flags.Lookup("container-port").Value.String())
	wait, _ := flags.GetDuration("https-wait")
	s.ignoresDNS = wait <= 0

	for _, written := range flags.Lookup("host").Value.(pflag.SliceValue).GetSlice() {
		host, err := command.ASCIIHost(strings.ToLower(written))
		if err != nil {
			return nil, err
		}
		s.hosts = append(s.hosts, host)
	}
	if flags.Changed("host") && len(s.hosts) == 0 { // an unset variable must not serve the folder to every host
		return nil, exit.Usagef("--host is empty").WithHint("name one, such as shop.example.com")
	}
	return s, nil
}

// run returns the folder with its new settings, which [setup.commit] writes. It writes only the [dockerignore], which the build reads.
func (s *setup) run(ctx context.Context) (*filecmd.Folder, error) {
	if err := s.read(ctx); err != nil {
		return nil, err
	}
	if err := s.checkNotDev(ctx); err != nil {
		return nil, err
	}

	draft := s.draftGroups
	if s.folder.Project != nil {
		draft = s.draftServices
	}
	if err := draft(ctx); err != nil {
		return nil, err
	}
	folder, err := filecmd.ReadFolderFor(ctx, s.env, s.c, s.dir)
	if err != nil {
		return nil, err
	}

	if s.needsCA {
		if err := s.checkDNS(ctx); err != nil {
			return nil, err
		}
		if err := s.askForTerms(ctx); err != nil {
			return nil, err
		}
	}

	if s.isDryRun {
		return folder, s.save()
	}
	return folder, s.tryDockerignore()
}

// tryDockerignore writes the draft of the [dockerignore], if it has one, so that [setup.abandon] can undo that.
func (s *setup) tryDockerignore() error {
	path := filepath.Join(s.dir, dockerignore)
	if !s.env.In.Drafts.Has(path) {
		return nil
	}

	old, err := os.ReadFile(path) //archtest:ok its bytes are only written back
	switch {
	case errors.Is(err, fs.ErrNotExist):
		s.undo = func() error { return os.Remove(path) }
	case err != nil:
		return spec.AsUsage(err)
	default:
		s.undo = func() error { return userfile.WriteReport(path, old) }
	}
	return s.write(path)
}

// commit makes the changes that wait for an accepted plan: it gives the cluster its CA, and saves the drafts.
func (s *setup) commit(ctx context.Context) error {
	if s.lacksCA {
		if err := s.configureCA(ctx); err != nil {
			return err
		}
	}

	s.undo = nil
	return s.save()
}

// abandon leaves the folder as it was, unless [setup.commit] has saved it.
func (s *setup) abandon() {
	if s.undo == nil {
		return
	}
	if err := s.undo(); err != nil {
		s.env.Out.Notef("warning: cannot restore %s: %v", dockerignore, err)
	}
}

// read reads the cluster and the folder, and chooses the file for the changes. A cluster with a name gets them in its overlay, so
// that no other cluster inherits its hosts.
func (s *setup) read(ctx context.Context) error {
	status, err := s.c.Cluster(ctx, command.Strong)
	if err != nil {
		return err
	}
	groups, err := command.AllPages(ctx, s.c.ListGroups, command.Strong)
	if err != nil {
		return err
	}
	s.groups = map[string]*fsm.Group{}
	for _, g := range groups {
		s.groups[g.Name] = &g.Group
	}

	nodes, _ := command.AllPages(ctx, s.c.ListNodes) // without them, the shared port serves
	nodes = slices.DeleteFunc(nodes, func(n fsm.Node) bool { return n.Traffic == "" })
	lacksWebPort := func(n fsm.Node) bool { return !strings.HasSuffix(n.HTTP, fmt.Sprint(":", webPort)) }
	s.hasWebPort = len(nodes) > 0 && !slices.ContainsFunc(nodes, lacksWebPort)

	if hasOnlyDockerfile(s.dir) {
		if err := s.draftProject(ctx); err != nil {
			return err
		}
	}

	quiet := *s.env // the second read prints the notes
	quiet.Out = output.New(io.Discard, io.Discard, s.env.Getenv, s.env.Out.Now)
	s.folder, err = filecmd.ReadFolderFor(ctx, &quiet, s.c, s.dir)
	if err != nil {
		return err
	}

	s.file = s.folder.Settings
	if status.Name != "" {
		s.file = filepath.Join(s.dir, filecmd.OverlayFile(status.Name))
	}
	return nil
}

// checkNotDev refuses a folder with a group that runs from its source.
func (s *setup) checkNotDev(ctx context.Context) error {
	for _, name := range s.folder.Groups() {
		g := s.groups[name]
		if g == nil {
			continue
		}

		running, err := s.c.GetTemplateVersion(ctx, g.Template, g.Version, command.Strong)
		if err != nil {
			return err
		}
		if running.Driver == devDriver {
			return exit.Usagef("group %s runs from its source here, because this cluster is that of paceline dev", name).
				WithHint("name the cluster to deploy to: run paceline login, and unset PACELINE_ENDPOINTS")
		}
	}
	return nil
}

// isNew reports whether the cluster has none of the folder's groups.
func (s *setup) isNew() bool {
	return !slices.ContainsFunc(s.folder.Groups(), func(name string) bool { return s.groups[name] != nil })
}

// draftGroups gives the hosts to a group of a paceline.yaml. Without hosts, the group of --service gets the web port, or
// else the public groups of a new folder.
func (s *setup) draftGroups(ctx context.Context) error {
	if len(s.publish) > 0 || s.containerPort != 0 {
		return exit.Usagef("--publish and --container-port are for a Dockerfile or a Compose file, but this folder has a %s", filecmd.SettingsFile)
	}

	var public []string
	services := map[string]map[string]any{}
	for _, g := range s.folder.Items(fsm.KindGroup) {
		name, service := g.Names[0], spec.ObjectAt(g.Fields, "service")
		if service["internal"] != nil {
			continue
		}

		services[name] = service
		if g.Fields["service"] != nil {
			public = append(public, name)
		}
	}
	set := func(group, field, value string) error {
		return s.set(yamledit.Change{Kind: fsm.KindGroup, Name: group, Path: []string{"service", field}, Value: value})
	}

	if len(s.hosts) == 0 {
		var err error
		if s.service != "" {
			_, err = s.chooseService(ctx, public, nil)
		}
		for _, name := range public {
			isChosen := s.service == name || (s.service == "" && s.isNew())
			if isChosen && s.hasWebPort && services[name]["hosts"] == nil && services[name]["listeners"] == nil {
				err = cmp.Or(err, set(name, "listeners", fmt.Sprintf("[{port: 0}, {port: %d}]", webPort)))
			}
		}
		return err
	}

	names := slices.Sorted(maps.Keys(services))
	if len(names) == 1 {
		public = names
	}
	name, err := s.chooseService(ctx, names, public)
	if err != nil {
		return err
	}

	https := spec.ObjectAt(services[name], "https")
	if err := s.checkHosts(https["secret"] != nil); err != nil {
		return err
	}
	if https == nil {
		return cmp.Or(set(name, "hosts", listOf(s.hosts)), set(name, "https", "{}"))
	}
	return set(name, "hosts", listOf(s.hosts))
}

// checkHosts refuses hosts that a service with HTTPS cannot have, before they are saved.
func (s *setup) checkHosts(hasOwnCertificate bool) error {
	s.needsCA = !hasOwnCertificate
	g := fsm.Group{Name: "any", Template: "any", Service: &fsm.Service{Hosts: s.hosts, HTTPS: &fsm.HTTPS{}}}
	if hasOwnCertificate {
		g.Service.HTTPS.Secret = "any"
	}

	if invalid, isInvalid := errors.AsType[*fsm.Error](g.Validate()); isInvalid && len(invalid.Fields) > 0 {
		return exit.Usagef("--host %s", invalid.Fields[0].Message).WithHint("for other routes, see: paceline docs https")
	}
	return nil
}

// set drafts a change of the settings.
func (s *setup) set(change yamledit.Change) error {
	err := s.env.In.Drafts.Set(s.file, change)
	if errors.Is(err, yamledit.ErrUnsafe) {
		return exit.Usagef("cannot set %s in %s, because the file is not UTF-8 with LF or CRLF, or the value is shared through an anchor", strings.Join(change.Path, "."), s.file).
			WithHint("set it to " + change.Value + " yourself, and deploy again")
	}
	return spec.AsUsage(err)
}

// listOf returns values as a list in YAML.
func listOf[T any](values []T) string {
	texts := make([]string, len(values))
	for k, value := range values {
		texts[k] = fmt.Sprint(value)
		if strings.HasPrefix(texts[k], "*") {
			texts[k] = strconv.Quote(texts[k])
		}
	}
	return "[" + strings.Join(texts, ", ") + "]"
}

// save writes the drafts. A dry run only names them.
func (s *setup) save() error {
	for _, path := range slices.Sorted(maps.Keys(s.env.In.Drafts)) {
		if s.isDryRun {
			s.env.Out.Notef("a deploy would save %s", path)
			continue
		}

		if err := s.write(path); err != nil {
			return err
		}
		delete(s.env.In.Drafts, path)
		s.env.Out.Notef("saved %s; commit it with your code", path)
	}
	return nil
}

// write writes the draft of a file.
func (s *setup) write(path string) error {
	return exit.AsWriteFailure(userfile.WriteReport(path, []byte(s.env.In.Drafts[path])))
}

// none is the value of --service and --publish that chooses nothing.
const none = "none"

// chooseService returns the one of some names that gets the hosts or the web port: that of --service, the only likely one, or the
// user's answer. Without hosts, that may be [none].
func (s *setup) chooseService(ctx context.Context, names, likely []string) (name string, err error) {
	question := "which service gets " + strings.Join(s.hosts, " and ")
	if len(s.hosts) == 0 {
		question, names = "which service is the website", append(names, none)
	}

	switch {
	case len(names) == 0:
		return "", exit.Usagef("the folder has no service that can get a host")
	case s.service != "":
		name = s.service
	case len(likely) == 1:
		return likely[0], nil
	default:
		name, err = s.ask(ctx, question+" ("+strings.Join(names, ", ")+")", "--service NAME")
	}

	if err == nil && !slices.Contains(names, name) {
		return "", exit.Usagef("%.64q is not one of these services: %s", name, strings.Join(names, ", "))
	}
	return name, err
}

// ask returns the user's answer. Without a terminal, it returns an error that names the flag for the answer.
func (s *setup) ask(ctx context.Context, question, flag string) (string, error) {
	if !s.env.In.CanPrompt() {
		return "", exit.Usagef("nothing was changed: there is no terminal to ask: %s?", question).WithHint("add " + flag)
	}
	return s.env.In.Ask(ctx, question+"?")
}

// agrees asks a question whose answer is no by default.
func (s *setup) agrees(ctx context.Context, question, flag string) (bool, error) {
	if s.env.In.CanPrompt() {
		question += " [y/N]"
	}
	answer, err := s.ask(ctx, question, flag)
	return slices.Contains([]string{"y", "yes"}, strings.ToLower(answer)), err
}
