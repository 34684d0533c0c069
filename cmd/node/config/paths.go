package config

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/pflag"
)

// pathSuffixes end the names of the flags that take a path.
var pathSuffixes = []string{"-dir", "-file", "-cert", "-key", "-socket", "-command"}

// shellSyntax matches what a shell would expand: ~, ~user, $HOME and ${HOME}.
var shellSyntax = regexp.MustCompile(`^~[^/]*|\$\{[^}]*\}|\$[A-Za-z_]\w*`)

// checkPaths refuses a path that was written for a shell. One that exists as written only gets
// a warning: an earlier release may have created it, and the node's data may be there.
func checkPaths(f *pflag.FlagSet) (warnings []string, err error) {
	var problems []error
	f.Visit(func(flag *pflag.Flag) {
		for _, path := range pathsOf(flag) {
			unexpanded := shellSyntax.FindString(path)
			if unexpanded == "" {
				continue
			}

			cause := fmt.Sprintf("%s %.200q is taken as written: %.60s is not expanded", flag.Name, path, unexpanded)
			if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
				problems = append(problems, errors.New(cause+", and no such path exists; write the full path"))
			} else {
				warnings = append(warnings, cause+"; the node uses the existing path of that name")
			}
		}
	})
	return warnings, errors.Join(problems...)
}

// pathsOf returns the values of a flag that takes paths, and nil for any other.
func pathsOf(flag *pflag.Flag) []string {
	if list, isList := flag.Value.(pflag.SliceValue); isList && flag.Name == "allow" {
		return list.GetSlice()
	}

	isPath := slices.ContainsFunc(pathSuffixes, func(suffix string) bool { return strings.HasSuffix(flag.Name, suffix) })
	if !isPath {
		return nil
	}
	return []string{flag.Value.String()}
}
