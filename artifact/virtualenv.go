package artifact

import (
	"path"
	"regexp"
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
