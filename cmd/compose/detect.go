package compose

import (
	"encoding/json"
	"os"
	"regexp"

	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/input/yamlfile"
)

var (
	composeKey = regexp.MustCompile(`(?m)^["']?(services|include)["']?[ \t]*:`)
	kindKey    = regexp.MustCompile(`(?m)^["']?kind["']?[ \t]*:`)
)

// IsFile reports whether a path is a Compose file, and not one of Paceline's own. It also recognizes one that has a
// syntax error. A pipe is never one: it has no directory, and can be read only once.
func IsFile(path string) bool {
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() {
		return false
	}

	text, err := textfile.ReadFile(path, yamlfile.MaxFileBytes)
	if err != nil {
		return false
	}

	var top struct{ Services, Include, Kind json.RawMessage }
	if json.Unmarshal(text, &top) == nil {
		return top.Kind == nil && (top.Services != nil || top.Include != nil)
	}
	return composeKey.Match(text) && !kindKey.Match(text)
}
