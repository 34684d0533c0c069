package luascript_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/keyvalue/resp/internal/luascript"
)

// FuzzParsers feeds the functions that parse a string. They may raise errors, but must not hit a bug in Go code.
func FuzzParsers(f *testing.F) {
	f.Add(`{"a":[1,"\u00e9\n"]}`, "(%a+)%b[]%f[%d]()[^a-z]-%1$")
	f.Add("\x92\xcd\x01\x00\x81\xa1a\xc0", "!4>bI3c0s%5.2s%q")

	engine := luascript.NewEngine(10*time.Millisecond, 2)
	f.Fuzz(func(t *testing.T, data, format string) {
		for _, call := range []string{
			"cjson.decode(a)", "cmsgpack.unpack(a)", "struct.unpack(b, a)", "struct.pack(b, 1, a, 2)",
			"a:gsub(b, a)", "a:find(b)", "b:format(1, a, 2)", "tonumber(a)",
		} {
			_, err := engine.Run(luascript.Request{Script: "local a, b = unpack(ARGV) return " + call, Args: []string{data, format}})
			if err != nil && strings.HasPrefix(err.Error(), "ERR runtime error") {
				t.Errorf("%s: %v", call, err)
			}
		}
	})
}
