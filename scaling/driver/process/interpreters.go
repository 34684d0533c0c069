package process

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// defaultPath is the PATH of an instance whose template sets none.
const defaultPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// interpreters are the programs that [Interpreters] looks for. The list is fixed, so the API reveals nothing about other files.
var interpreters = strings.Fields("bash bun deno dotnet java lua node perl php python python3 ruby")

// Interpreters reports for each well-known interpreter whether instances find it in their default PATH.
func Interpreters() map[string]bool {
	found := map[string]bool{}
	for _, name := range interpreters {
		found[name] = slices.ContainsFunc(strings.Split(defaultPath, ":"), func(dir string) bool {
			_, err := os.Stat(filepath.Join(dir, name))
			return err == nil
		})
	}
	return found
}
