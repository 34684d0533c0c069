package filecmd

import (
	"context"
	"io"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/textfile"
)

// maxScript is how much of a command is read to find its interpreter.
const maxScript = 16 << 10

var (
	// firstLine matches a script's interpreter, if that is in a directory of the default PATH.
	firstLine = regexp.MustCompile(`^#! *(?:/usr|/usr/local)?/bin/(?:env +(?:-S +)?)?([\w.-]+)`)
	// execLine matches the program with which a shell script ends, whatever its conditions are.
	execLine = regexp.MustCompile(`(?m)^exec +([\w.-]+) `)
	// changesPath matches a shell script that may find its programs elsewhere.
	changesPath = regexp.MustCompile(`(?m)\bPATH=|^\s*(\.|source|eval) `)
)

// interpreter returns the name of the program that a template's script needs on the nodes; "" if that is unknown.
func (i Item) interpreter() string {
	file := i.ProgramPath()
	if isDirectory(file) && fsm.InArtifact(i.Command()) {
		file = filepath.Join(file, i.Command())
	}
	if i.Fields["driver"] != "process" || spec.ObjectAt(i.Fields, "environment")["PATH"] != nil {
		return ""
	}

	content, err := textfile.Open(file)
	if err != nil {
		return ""
	}
	defer func() { _ = content.Close() }()
	script, _ := io.ReadAll(io.LimitReader(content, maxScript)) // packing reports a file that cannot be read

	found := firstLine.FindSubmatch(script)
	if found == nil {
		return ""
	}

	name, last := string(found[1]), execLine.FindSubmatch(script)
	if (name == "sh" || name == "bash") && last != nil && !changesPath.Match(script) {
		return string(last[1])
	}
	return name
}

// checkInterpreters refuses a script whose interpreter no node has, and warns if some lack it. A node that does not respond may have it.
func checkInterpreters(ctx context.Context, out *output.Printer, c *client.Client, items []Item) error {
	scripts := slices.DeleteFunc(slices.Clone(items), func(i Item) bool { return i.interpreter() == "" })
	if len(scripts) == 0 {
		return nil
	}

	found, err := c.Interpreters(ctx, client.Once())
	if err != nil {
		return nil //nolint:nilerr // a failed launch names the interpreter too
	}
	nodes, _ := command.AllPages(ctx, c.ListNodes) // without them, nothing is refused
	nodes = slices.DeleteFunc(nodes, func(n fsm.Node) bool { return !slices.Contains(n.Drivers, "process") })

	for _, i := range scripts {
		name := i.interpreter()
		var lacking []string
		for _, n := range nodes {
			if has, isKnown := found.Nodes[n.Name][name]; isKnown && !has {
				lacking = append(lacking, n.Name)
			}
		}

		switch {
		case len(lacking) == 0:
		case len(lacking) < len(nodes) || mayGetNodes(ctx, c):
			out.Notef("warning: %s needs %s, which these nodes lack: %s", i, name, strings.Join(lacking, ", "))
		default:
			return exit.Usagef("nothing was uploaded: %s needs %s, which no node has", i, name).
				WithHint("install it on the nodes, in /usr/bin or /usr/local/bin; or deploy a folder with a Dockerfile")
		}
	}
	return nil
}

// mayGetNodes reports whether a pool may launch nodes, which may have other programs.
func mayGetNodes(ctx context.Context, c *client.Client) bool {
	pools, err := command.AllPages(ctx, c.ListPools)
	return err != nil || len(pools) > 0
}
