package compat

import (
	"bytes"
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"go/ast"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

//go:embed probe.go.txt
var probeSource string

// Program is the binary of a source tree, with a probe that reports its command tree.
type Program struct {
	// Static has the facts that need no running node.
	Static Surface

	work   string
	binary string
}

// Build compiles the source tree in dir. edits, which may be nil, plant breaks in the binary and
// leave the files alone. earlier has the facts of releases: their flags are looked for by name.
// The caller must close the program.
func Build(ctx context.Context, dir string, edits *strings.Replacer, earlier ...Surface) (*Program, error) {
	work, err := os.MkdirTemp("", "paceline-compat-")
	if err != nil {
		return nil, err
	}

	p := &Program{work: work}
	if err := p.build(ctx, dir, edits, earlier); err != nil {
		return nil, errors.Join(err, p.Close())
	}
	return p, nil
}

// Close removes the binary and what its nodes have stored.
func (p *Program) Close() error { return os.RemoveAll(p.work) }

func (p *Program) build(ctx context.Context, dir string, edits *strings.Replacer, earlier []Surface) error {
	if err := os.Chmod(p.work, 0o755); err != nil { // instances of root's nodes run as another user
		return err
	}
	s, err := loadSource(ctx, dir, edits)
	if err != nil {
		return err
	}
	p.Static = declared(s)

	if err := addProbe(s); err != nil {
		return err
	}
	p.binary, err = s.build(ctx, p.work)
	if err != nil {
		return err
	}
	return errors.Join(p.probe(ctx, "commands", flagNames(earlier)...), p.probe(ctx, "configuration"), p.probe(ctx, "environment"))
}

// addProbe calls the probe where the program gives the command tree its arguments.
func addProbe(s *source) error {
	for n := range s.nodes {
		method, ok := n.(*ast.SelectorExpr)
		if !ok || method.Sel.Name != "SetArgs" || s.info.TypeOf(method.X).String() != "*github.com/spf13/cobra.Command" {
			continue
		}

		from, to := s.fset.Position(method.X.Pos()), s.fset.Position(method.X.End())
		text := s.text[from.Filename]
		s.edit(from.Filename, text[:from.Offset]+"compatProbe("+text[from.Offset:to.Offset]+"); "+text[from.Offset:])

		at := slices.IndexFunc(s.files, func(f *ast.File) bool { return f.FileStart <= n.Pos() && n.Pos() < f.FileEnd })
		s.edit(filepath.Join(filepath.Dir(from.Filename), "compatprobe.go"), "package "+s.files[at].Name.Name+"\n"+probeSource)
		return nil
	}
	return errors.New("the program does not call SetArgs of its cobra command, where the probe goes")
}

// flagNames returns the names of the flags of all commands.
func flagNames(surfaces []Surface) []string {
	names := map[string]bool{}
	for _, s := range surfaces {
		for f := range s {
			name, isFlag := strings.CutPrefix(f.Member, "--")
			if f.List == "commands" && isFlag && !strings.Contains(name, "/") {
				names[name] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(names))
}

func (p *Program) probe(ctx context.Context, what string, args ...string) error {
	cmd := p.command(ctx, p.work, args...)
	cmd.Env = append(cmd.Env, "COMPAT_PROBE="+what)
	out, err := output(cmd)
	if err != nil {
		return err
	}

	for facts := json.NewDecoder(bytes.NewReader(out)); facts.More(); {
		var f Fact
		if err := facts.Decode(&f); err != nil {
			return err
		}
		p.Static[f] = true
	}
	return nil
}

// command runs the binary in dir, without the settings and the login of whoever runs the tests.
func (p *Program) command(ctx context.Context, dir string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, p.binary, args...)
	cmd.Dir = dir
	cmd.Env = []string{"HOME=" + dir, "PATH=/usr/bin:/bin"}
	return cmd
}

// has reports whether the program has a command, such as "group create".
func (p *Program) has(command string) bool {
	return p.Static[Fact{"commands", "paceline " + command, "exists"}]
}
