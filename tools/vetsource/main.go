// Command vetsource runs the checks of "go vet" on packages and their tests. It type-checks their libraries
// from source, whereas "go vet" compiles them first, which takes several times as long on an empty build cache.
//
// Usage: vetsource PACKAGES
package main

import (
	"golang.org/x/tools/go/analysis/multichecker"
	"golang.org/x/tools/go/analysis/suite/vet"
)

func main() { multichecker.Main(vet.Suite...) }
