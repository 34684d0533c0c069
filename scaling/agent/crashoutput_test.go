package agent_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/scaling/agent"
)

// The last line of these crashes says nothing; the cause is further up.
func TestOutputOfACrashHasItsCause(t *testing.T) {
	for cause, crash := range map[string]string{
		"KeyError: 'DATABASE_URL'": "Traceback (most recent call last):\n  File \"app.py\", line 3, in <module>\nKeyError: 'DATABASE_URL'\n\n",
		"Error: Cannot find module 'ws'": "Error: Cannot find module 'ws'\n" + strings.Repeat("    at Module._load (node:internal/modules/cjs/loader:1038:27)\n", 10) +
			"  code: 'MODULE_NOT_FOUND'\n}\n\nNode.js v20.20.2\n",
	} {
		out := agent.NewOutput([]byte(strings.Repeat("GET / 200\n", 5000) + crash))
		if !slices.Contains(out.Lines, cause) {
			t.Errorf("%q is missing from %q", cause, out.Lines)
		}
	}
}
