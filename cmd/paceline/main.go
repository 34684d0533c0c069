// Command paceline is the one binary of the product: the node, the command
// line, and the sample application.
package main

import (
	"os"

	"github.com/pacelinehq/paceline/cmd/app"
)

// version is set by the build.
var version = "dev"

func main() { os.Exit(app.Main(version)) }
