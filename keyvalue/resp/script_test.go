package resp_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/keyvalue/resp/internal/luascript"
)

func TestValuesThatAScriptBuildsCountAsItsMemory(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		c := newPeer(p.dial("a", p.plain))
		c.do(t, `EVAL "for i = 1, 100 do redis.call('setrange', KEYS[1], 1e6, 'x') end" 1 k | EXISTS k`,
			"-ERR the script allocated more than 16 MiB", ":0")
	})
}

func TestRememberedScriptsAreBounded(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		c := newPeer(p.dial("a", p.plain))
		send := func(script, response string) (hash string) {
			c.do(t, `EVAL "`+script+`" 0`, response)
			return luascript.Hash([]byte(script))
		}

		tooLong := send("--"+strings.Repeat("x", luascript.MaxScript), "-ERR the script is too long…")
		c.do(t, "SCRIPT EXISTS "+tooLong, "*1 :0")

		unused, used := send("return 1", ":1"), send("return 2", ":2")
		for i := range 300 {
			send(fmt.Sprint("--", i, strings.Repeat("x", 16000)), "$-1")
			c.do(t, "EVALSHA "+used+" 0", ":2")
		}
		c.do(t, "SCRIPT EXISTS "+unused, "*1 :0")
	})
}

func TestATokenThatReadsRunsOnlyReadOnlyScripts(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		const read, write = `"return redis.call('exists', KEYS[1])" 1 k`, `"return redis.call('incr', KEYS[1])" 1 k`

		newPeer(p.dial("admin", p.plain)).do(t, "SET k 1", "+OK")
		c := newPeer(p.dial("reader", p.cluster))
		c.do(t, "AUTH a-token-that-reads | EVAL_RO "+read+" | EVAL "+read, "+OK", ":1", "-NOPERM…")
		c.do(t, "EVAL_RO "+write+" | GET k", "-ERR Write commands are not allowed…", "$1 1")
	})
}

func TestAScriptThatDeclaresNoWritesCannotWrite(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		newPeer(p.dial("a", p.plain)).do(t, "EVAL \"#!lua flags=no-writes\nreturn redis.call('incr', KEYS[1])\" 1 k | EXISTS k",
			"-ERR Write commands are not allowed…", ":0")
	})
}
