package artifact

import (
	"context"
	"io/fs"
	"path"
	"regexp"

	"github.com/pacelinehq/paceline/fsm"
)

// pythonName matches the file names of Python interpreters, such as python3, python3.13t and pypy3.
var pythonName = regexp.MustCompile(`^(python|pypy)[0-9.]*[dmt]?$`)

// isInterpreterName reports whether a path is one at which a virtualenv has its interpreter.
func isInterpreterName(name string) bool {
	return path.Base(path.Dir(name)) == "bin" && pythonName.MatchString(path.Base(name))
}

// isInterpreterLink reports whether a link is that of a virtualenv to the machine's Python, the only
// kind that may leave an artifact. The store never follows it.
func isInterpreterLink(name, target string) bool {
	return isInterpreterName(name) && path.IsAbs(target) && pythonName.MatchString(path.Base(target))
}

// checkInterpreterLinks refuses a tree with a virtualenv while the cluster may have nodes of a
// release that cannot unpack it.
func checkInterpreterLinks(ctx context.Context, dir string, level int) error {
	if level >= fsm.LevelOperations {
		return nil
	}

	return walk(ctx, dir, func(name string, _ fs.FileInfo, link string) error {
		if !isInterpreterLink(name, link) {
			return nil
		}

		return invalid("contains a link from %q to %.200q, which nodes of earlier releases cannot unpack", name, link).
			WithHint("finish upgrading the cluster, or create the virtualenv with --copies")
	})
}
