package archtest

import (
	"go/ast"
	"path"
	"strings"
)

const (
	storeDir       = "keyvalue/store"
	durableKeysDir = "durablekeys"
)

// checkStoreHook keeps durable keys out of the store's core. Only the files behind its hook, and the eraser, may import them.
func checkStoreHook(c *checker, p *Package) {
	if p.Dir != storeDir {
		return
	}

	for _, f := range p.sources() {
		if name := path.Base(f.Path); strings.HasPrefix(name, "durable") || strings.HasPrefix(name, "erase") {
			continue
		}

		importsOf(f, func(spec *ast.ImportSpec, imported string) {
			if dir, isOurs := ours(imported); isOurs && within(dir, durableKeysDir) {
				c.report(f, spec.Pos(), "the store's core must reach %s through its hook", dir)
			}
		})
	}
}
