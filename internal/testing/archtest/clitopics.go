package archtest

import (
	"go/ast"
	"slices"
	"strings"
)

// cliCore lists the core packages of the CLI. Each may import only those before it.
var cliCore = []string{"output", "exit", "ssh", "logins", "command", "await", "spec", "logs", "follow", "upload", "build", "templateflags", "groupflags"}

// topicImports lists, for each topic of the CLI, the other topics whose verbs or output it uses.
var topicImports = map[string][]string{
	"backupcmd":   {"volumecmd"},
	"composecmd":  {"filecmd", "groupcmd", "keyspacecmd", "runcmd", "volumecmd"},
	"deploycmd":   {"filecmd", "groupcmd", "trafficcmd"},
	"filecmd":     {"trafficcmd"},
	"groupcmd":    {"clustercmd", "keyspacecmd", "rolloutcmd", "runcmd", "scalingcmd", "trafficcmd", "volumecmd"},
	"monitorcmd":  {"clustercmd", "keyspacecmd", "scalingcmd", "volumecmd"},
	"scalingcmd":  {"filecmd"},
	"setasidecmd": {"durablecmd"},
}

// checkCLITopics reports imports between the CLI's packages that the tables above do not allow, and flags that a topic offers to others.
func checkCLITopics(c *checker, p *Package) {
	name, isInCLI := strings.CutPrefix(p.Dir, cliDir+"/")
	if !isInCLI {
		return
	}

	for _, f := range p.sources() {
		importsOf(f, func(spec *ast.ImportSpec, path string) {
			imported, isInCLI := strings.CutPrefix(path, Module+"/"+cliDir+"/")
			if isInCLI && !cliMayImport(name, imported) {
				c.report(f, spec.Pos(), "%s must not import %s; move the shared code into the core (see cmd/cli/DESIGN.md)", name, imported)
			}
		})
		if isCLITopic(name) {
			checkNoSharedFlags(c, f)
		}
	}
}

func isCLITopic(name string) bool { return strings.HasSuffix(name, "cmd") }

func cliMayImport(name, imported string) bool {
	if isCLITopic(imported) {
		return slices.Contains(topicImports[name], imported)
	}

	rank := slices.Index(cliCore, name)
	return rank < 0 || slices.Contains(cliCore[:rank], imported)
}

// rootHooks are the functions of topics to which package cli passes the root command.
var rootHooks = []string{"SpellOutFlags", "StatusOrHelp"}

// checkNoSharedFlags reports exported functions that are given a command or its flags. Such a function adds or reads another topic's flags.
func checkNoSharedFlags(c *checker, f *File) {
	for _, decl := range f.AST.Decls {
		fn, isFunc := decl.(*ast.FuncDecl)
		if !isFunc || !fn.Name.IsExported() || slices.Contains(rootHooks, fn.Name.Name) {
			continue
		}

		if slices.ContainsFunc(fn.Type.Params.List, holdsFlags) {
			c.report(f, fn.Pos(), "%s shares flags with other topics; move it into the core (see cmd/cli/DESIGN.md)", fn.Name.Name)
		}
	}
}

// holdsFlags reports whether a parameter is a *cobra.Command or a *pflag.FlagSet.
func holdsFlags(parameter *ast.Field) bool {
	pointer, isPointer := parameter.Type.(*ast.StarExpr)
	if !isPointer {
		return false
	}

	fromCobra, _ := selectorOf(pointer.X, "cobra")
	fromPflag, _ := selectorOf(pointer.X, "pflag")
	return fromCobra == "Command" || fromPflag == "FlagSet"
}
