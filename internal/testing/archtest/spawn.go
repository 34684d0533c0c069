package archtest

import (
	"go/ast"
	"slices"
)

// ownSpawners are the directories that may start processes themselves: all but the first never run inside a node.
var ownSpawners = []string{"internal/sys/spawn", "bench", "e2e", "examples", "tools", testTools, "cmd/app/demo", "cmd/cli"}

// commandStarts are the methods of exec.Cmd that fork.
var commandStarts = []string{"Start", "Run", "Output", "CombinedOutput"}

func checkSpawn(c *checker, p *Package) {
	if allowed(ownSpawners, p.Dir) {
		return
	}

	for _, f := range p.sources() {
		osName, hasCommands := importName(f, "os"), importName(f, "os/exec") != ""

		ast.Inspect(f.AST, func(n ast.Node) bool {
			call, isCall := n.(*ast.CallExpr)
			if !isCall {
				return true
			}
			sel, isSelector := call.Fun.(*ast.SelectorExpr)
			if !isSelector {
				return true
			}

			ofOS, _ := selectorOf(sel, osName)
			startsCommand := hasCommands && len(call.Args) == 0 && slices.Contains(commandStarts, sel.Sel.Name)
			if startsCommand || ofOS == "StartProcess" {
				c.report(f, n.Pos(), "%s bypasses internal/sys/spawn", sel.Sel.Name)
			}
			return true
		})
	}
}
