package luascript_test

import (
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/keyvalue/resp/internal/luascript"
)

const (
	outOfMemory = "ERR the script allocated more than 16 MiB"
	outOfTime   = "ERR the script ran for more than"
	longString  = "the resulting string would exceed"
)

func liveHeap() int {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc)
}

func expectError(t *testing.T, engine *luascript.Engine, script, want string) {
	t.Helper()
	reply, err := engine.Run(luascript.Request{Script: script})
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("%.200s\nreturns %.100q, %.200v; want %q", script, reply, err, want)
	}
}

// TestMemoryIsAccounted keeps what an expression allocates, and compares the heap with what the script was charged.
// Code that allocates without being charged fails here.
func TestMemoryIsAccounted(t *testing.T) {
	const setup = `local s, list, keep = ('x'):rep(2000), {}, {}
		for i = 1, 200 do list[i] = i end
		local json, packed = cjson.encode({list, {a = {}}, s}), cmsgpack.pack({list, {a = {}}})
		local function compat(...) return arg end
		local function with(k, v) local t = {} t[k] = v return t end
		local function fill(n, key) local t = {} for i = 1, n do t[key(i)] = i + 0.5 end return t end
		`
	const measure = ` redis.call('before') for i = 1, 300 do keep[i] = %s end redis.call('after')`

	engine := luascript.NewEngine(time.Hour, 2)
	for _, expression := range []string{
		`s .. i`, `s:rep(2)`, `s:upper()`, `s:reverse()`, `s:gsub('^x', 'y')`, `s:gmatch('x')`, `string.format('%q', s)`, `string.char(unpack(list))`,
		`table.concat(list)`, `struct.pack('s', s)`, `cjson.encode(s)`, `cjson.decode(json)`, `cmsgpack.pack(s)`, `cmsgpack.unpack(packed)`,
		`{{}, {}, {}}`, `{a = 1}`, `{[true] = 1}`, `{[1.5] = 1, 1}`, `{[1000] = nil}`, `{unpack(list)}`, `{unpack({}, 1, 500)}`, `compat(unpack(list))`,
		`with('a', 1)`, `with(1, 1)`, `with(1000, 1)`, `with(true, 1)`, `rawset({}, 1000, 1)`, `redis.status_reply('a')`, `redis.call('get')`,
		`fill(57, function(i) return i + 0.5 end)`, `fill(57, tostring)`, `fill(57, tonumber)`,
		`(function() local t = {} table.insert(t, 1000, 1) return t end)()`,
		`(function() local t = {1} for i = 1, 50 do table.insert(t, 1, i) end return t end)()`,
		`(function() local t = {} function t:f() end return t end)()`,
		`(function() local t = {} setmetatable({}, {__newindex = t})[1000] = 1 return t end)()`,
		`(function() local a, b, c = 1, 2, 3 local function f() return a, b, c end return f end)()`,
		`select(2, pcall(error, s))`, `select(2, pcall(function() return (nil)[s] end))`, `select(2, xpcall(function() error(s) end, tostring))`,
	} {
		heap, charged := 0, 0
		allocated, run := luascript.Observe(engine)
		_, err := run(luascript.Request{Script: setup + fmt.Sprintf(measure, expression), Call: func(args []string, _ bool) ([]byte, int) {
			if args[0] != "get" {
				heap, charged = liveHeap()-heap, allocated()-charged
			}
			return []byte("$2000\r\n" + strings.Repeat("x", 2000) + "\r\n"), 0
		}})

		// Go rounds the size of a string up by as much as an eighth.
		if err != nil || heap > charged+charged/8+8<<10 {
			t.Errorf("%s: %d bytes are in use, %d were charged (%v)", expression, heap, charged, err)
		}
	}
}

func TestMemoryLimits(t *testing.T) {
	engine := luascript.NewEngine(time.Hour, 2)
	for script, want := range map[string]string{
		`local s = 'x' for i = 1, 26 do s = s .. s end`:                                    longString,
		`local s = ('x'):rep(1e6) return #(s` + strings.Repeat(" .. s", 150) + `)`:         longString,
		`return string.rep('x', 1e11)`:                                                     longString,
		`local s = ('x'):rep(1e6) return #table.concat({s, s, s, s, s})`:                   longString,
		`local s = ('x'):rep(1e4) return #s:gsub('x', s)`:                                  longString,
		`local t = {('x'):rep(1e4)} for i = 1, 12 do t = {t, t} end cjson.encode(t)`:       longString,
		`local t = {('x'):rep(1e4)} for i = 1, 12 do t = {t, t} end cmsgpack.pack(t)`:      longString,
		`local s, t = ('x'):rep(1e6), {} for i = 1, 99 do t[i] = s .. i end`:               outOfMemory,
		`local t = {} for i = 1, 99 do t[i] = {[65000] = 1} end`:                           outOfMemory,
		`for i = 1, 99 do pcall(string.rep, 'x', 1e6) end`:                                 outOfMemory,
		`for i = 1, 99 do xpcall(function() local s = ('x'):rep(1e6) end, tostring) end`:   outOfMemory,
		`_G['(created)'] = type for i = 1, 99 do local t = {[65000] = 1} end`:              outOfMemory,
		`local function f() return f() + 1 end return f()`:                                 "stack overflow",
		`local function f(...) return f(1, unpack({...})) end f(unpack({}, 1, 20000))`:     "registry overflow",
		`local function f() ('x'):gsub('x', f) end f()`:                                    "stack overflow",
		`local t = {} for i = 1, 70000 do t[#t + 1] = i end`:                               "at most 65535 items",
		`local t = {} t[65535] = 1 table.insert(t, 1, 1)`:                                  "at most 65535 items",
		`return (''):match(('a*'):rep(300))`:                                               "pattern too complex",
		`return cmsgpack.unpack(('\145'):rep(1e5))`:                                        "too many nested",
		`local t = {} t[1] = t return t`:                                                   "more than 100 levels",
		`local t = {('x'):rep(1e3)} for i = 1, 50 do t = {t, t} end return t`:              "returned more than 1048576 bytes",
		`local function f() pcall(f) end f()`:                                              outOfMemory,
		`local t = {} for i = 1, 16 do t = setmetatable({}, {__index = t}) end return t.x`: "too many recursions",
		`setfenv(1, {})`:                                    "non-function",
		`loadstring('return 1')`:                            "non-function",
		`setmetatable('', {})`:                              "table expected",
		"local a = 1 return a" + strings.Repeat("+a", 8000): "levels of syntax",
		"return " + strings.Repeat("{", 8000) + strings.Repeat("}", 8000): "levels of syntax",
		"return {" + strings.Repeat("function() end,", 1000) + "}":        "more than 250 functions",
		"return 1" + strings.Repeat(" ", luascript.MaxScript):             "too long",
	} {
		expectError(t, engine, script, want)
	}
}

// Each of these would run for hours.
func TestTimeLimit(t *testing.T) {
	engine := luascript.NewEngine(luascript.MaxTime, 2)
	for _, script := range []string{
		`while true do end`,
		`while true do pcall(function() while true do end end) end`,
		`while true do xpcall(error, function() while true do end end) end`,
		`local function f() return f() end f()`,
		`string.find(('a'):rep(5000), ('a*'):rep(20) .. 'b')`,
		`string.gsub(('a'):rep(5000), ('a-'):rep(20) .. 'b', '')`,
		`string.find(('('):rep(4e6), '%b()')`,
		`string.find(('a'):rep(4e6), '[' .. ('b'):rep(4e6) .. ']')`,
		`string.find(('a'):rep(4e6), ('a'):rep(2e6) .. 'b', 1, true)`,
		`local a, b = ('x'):rep(4e6), ('x'):rep(4e6) local t = {} for i = 1, 3e4 do t[i], t[i + 3e4] = a, b end table.sort(t)`,
	} {
		expectError(t, engine, script, outOfTime)
	}
}

func TestOnlyATrivialScriptMayBeLate(t *testing.T) {
	engine := luascript.NewEngine(-time.Second, 2)
	if _, err := engine.Run(luascript.Request{Script: `return cjson.encode({string.format('%d', 1)})`}); err != nil {
		t.Error(err)
	}

	expectError(t, engine, `for i = 1, 5000 do end`, outOfTime)
	expectError(t, engine, `local s = ('x'):rep(1e5) for i = 1, 20 do end`, outOfTime)
}

// occupy starts scripts that stay at their end until release is called.
func occupy(engine *luascript.Engine, count int, script string) (release func()) {
	var running sync.WaitGroup
	released := make(chan struct{})
	for range count {
		running.Go(func() {
			_, _ = engine.Run(luascript.Request{Script: script + ` redis.call('wait')`, Call: func([]string, bool) ([]byte, int) {
				<-released
				return []byte(":1\r\n"), 0
			}})
		})
	}
	synctest.Wait()

	return func() {
		close(released)
		running.Wait()
	}
}

func TestFewLargeScriptsRunAtOnce(t *testing.T) {
	const large, medium, long, trivial = `local s = ('x'):rep(2e6)`, `local s = ('x'):rep(2e5)`, `for i = 1, 5000 do end`, ``

	for _, c := range []struct {
		running            int
		script, unhindered string
		waits              time.Duration // in virtual time
	}{
		{2, large, medium, luascript.MaxTime},
		{6, medium, trivial, luascript.MaxTime},
		{6, long, trivial, luascript.MaxTime},
		{6 + 14, medium, trivial, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			engine := luascript.NewEngine(luascript.MaxTime, 2)
			release := occupy(engine, c.running, c.script)

			began := time.Now()
			expectError(t, engine, c.unhindered+` error('it runs')`, "it runs")
			expectError(t, engine, c.script, "too many large scripts")
			if waited := time.Since(began); waited != c.waits {
				t.Errorf("%+v: it waited for %s", c, waited)
			}

			release()
			expectError(t, engine, c.script+` error('it runs')`, "it runs")
		})
	}
}

func TestALongListIsAdmittedBeforeItIsAllocated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		engine := luascript.NewEngine(luascript.MaxTime, 2)
		defer occupy(engine, 6+14, `local s = ('x'):rep(2e5)`)()

		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		expectError(t, engine, `local t = {[60000] = 1}`, "too many large scripts")
		expectError(t, engine, `local t = {} t[60000] = 1`, "too many large scripts")
		runtime.ReadMemStats(&after)

		if allocated := after.TotalAlloc - before.TotalAlloc; allocated > 1<<20 {
			t.Errorf("the refused scripts allocated %d bytes", allocated)
		}
	})
}

func TestInterpretersAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		engine := luascript.NewEngine(luascript.MaxTime, 2)
		release := occupy(engine, 24, "")

		done := make(chan struct{})
		go func() {
			defer close(done)
			expectError(t, engine, `error('it runs')`, "it runs")
		}()
		synctest.Wait()

		select {
		case <-done:
			t.Error("a 25th script ran")
		default:
		}
		release()
		<-done
	})
}

func TestCompiledScriptsAreBounded(t *testing.T) {
	engine := luascript.NewEngine(time.Hour, 2)
	before := liveHeap()

	for i := range 60 {
		request := fmt.Sprintf("return {%s%d}", strings.Repeat("function() f() end,", 240), i)
		script := (request + strings.Repeat(" ", 1<<20))[:len(request)]
		if err := engine.Check(script); err != nil {
			t.Fatal(err)
		}
	}

	if grown := liveHeap() - before; grown > 9<<20 {
		t.Errorf("the cache holds %d bytes", grown)
	}
	runtime.KeepAlive(engine)
}

// The compiler would overwrite the first of the items.
func TestMiscompiledConstructorsAreRefused(t *testing.T) {
	engine := luascript.NewEngine(time.Hour, 2)
	items := strings.Repeat("7, ", 50)

	expectError(t, engine, "return {"+items+"unpack({1})}", "right after 50 items")
	expectError(t, engine, "return {"+items+"x = {}}", "right after 50 items")
	expectError(t, engine, "error(#{"+items+"7, unpack({1})} .. ' items')", "52 items")
}

func TestScriptsShareNothing(t *testing.T) {
	engine := luascript.NewEngine(time.Hour, 2)
	expectError(t, engine, `string.sub, tonumber, leaked = nil, nil, 1 error('done')`, "done")
	expectError(t, engine, `error(tonumber(('17'):sub(2)) .. tostring(leaked))`, "7nil")
}

func BenchmarkUnlock(b *testing.B) {
	engine := luascript.NewEngine(luascript.MaxTime, 2)
	request := luascript.Request{
		Script: `if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end`,
		Keys:   []string{"lock"}, Args: []string{"me"},
		Call: func([]string, bool) ([]byte, int) { return []byte("$2\r\nme\r\n"), 0 },
	}

	for b.Loop() {
		if _, err := engine.Run(request); err != nil {
			b.Fatal(err)
		}
	}
}
