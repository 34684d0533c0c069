package luascript

import (
	"errors"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	lua "github.com/yuin/gopher-lua"
)

// Limits of a script.
const (
	// MaxScript is the size of the largest script.
	MaxScript = 16 << 10
	// MaxTime is how long a script may run. Its shard serves nobody else meanwhile.
	MaxTime = 50 * time.Millisecond
	// maxMemory is what a script may allocate in total, whether or not it still uses it.
	maxMemory = 16 << 20
	// maxString is the size of the longest string that a script may build.
	maxString = 4 << 20
	// maxReply is the size of the largest result.
	maxReply = 1 << 20
	// maxList is the length of the longest list. The interpreter keeps higher indexes in a hash table.
	maxList = 1<<16 - 1
	// maxInheritance is the longest chain of __index tables. One instruction hashes its key for each.
	maxInheritance = 16
	// maxCalls is the depth of the call stack, and maxStack the number of values on it.
	maxCalls = 200
	maxStack = 1 << 15
	// maxMessage is the length at which the message of an error is cut off.
	maxMessage = 4 << 10
)

// An engine keeps this many compiled scripts, of this size in total.
const (
	maxCompiled      = 1000
	maxCompiledBytes = 8 << 20
)

// Engine runs scripts. It is safe for concurrent use.
type Engine struct {
	timeout time.Duration
	// Each shard may run a script, so these gates keep the number of shards from multiplying the budget.
	nontrivial, large *gate
	// running has an element for each interpreter. It is larger than what those at the
	// gates can take, so a script waits here only for trivial ones.
	running  chan struct{}
	compiled *Cache[*program]

	// The compiler needs megabytes for some scripts, so few run at once. Check has a lock of
	// its own, so that its callers cannot keep those of Run waiting.
	compiling, checking sync.Mutex
}

// limitTables applies to all interpreters of the process.
var limitTables = sync.OnceFunc(func() {
	lua.MaxArrayIndex = maxList + 1
	lua.MaxTableGetLoop = maxInheritance
})

// NewEngine returns an engine that stops scripts after timeout. The number of CPUs decides how many run at once.
func NewEngine(timeout time.Duration, cpus int) *Engine {
	limitTables()
	cpus = max(2, cpus)

	return &Engine{
		timeout:    timeout,
		nontrivial: newGate(3*cpus, 7*cpus),
		large:      newGate(cpus, 3*cpus),
		running:    make(chan struct{}, 12*cpus),
		compiled:   NewCache[*program](maxCompiled, maxCompiledBytes),
	}
}

// Request is a script with its input.
type Request struct {
	Script     string
	Keys, Args []string
	ReadOnly   bool
	// Call runs a command for the script, and must refuse writes if readOnly is set. It returns
	// the reply in RESP2, and the size of the values that the command has built.
	Call func(args []string, readOnly bool) (reply []byte, allocated int)
}

// Check reports whether a script compiles. The error's text is a Redis error.
func (e *Engine) Check(script string) error {
	_, err := e.load(script, &e.checking)
	return err
}

// Run returns the result of a script in RESP2. After an error, whose text is a Redis error,
// the caller must roll back what the script has written.
func (e *Engine) Run(req Request) ([]byte, error) {
	r := &run{engine: e}
	return r.serve(req)
}

func (e *Engine) load(script string, compiler *sync.Mutex) (*program, error) {
	if p, found := e.compiled.Get(script); found {
		return p, nil
	}

	compiler.Lock()
	defer compiler.Unlock()

	script = strings.Clone(script[:min(len(script), MaxScript+1)]) // or the cache keeps the whole request alive
	p, err := compile(script)
	if err != nil {
		return nil, err
	}
	e.compiled.Add(script, p, p.size)
	return p, nil
}

// run is one execution of a script, in an interpreter of its own.
type run struct {
	*lua.LState
	engine  *Engine
	request Request

	deadline  time.Time
	steps     int   // instructions, and their equivalent in library functions
	nextCheck int   // the step at which to read the clock again
	allocated int   // bytes
	exceeded  error // the limit that has stopped it

	isNontrivial, isLarge bool // it is inside that gate of the engine

	threads []*lua.LState // one for each level of pcall; LState is the one that runs
	depth   int           // how many of them are in use

	usesRESP3 bool           // set by redis.setresp
	proxyMeta *lua.LTable    // see guardAssignment
	random    *rand.Rand     // set with the library math
	jsonNull  *lua.LUserData // cjson.null
}

// function is one that scripts can call. It returns the number of its results, which are on the stack.
type function func(r *run) int

func (r *run) function(f function) *lua.LFunction {
	return r.NewFunction(func(*lua.LState) int { return f(r) })
}

func (r *run) serve(req Request) ([]byte, error) {
	p, err := r.engine.load(req.Script, &r.engine.compiling)
	if err != nil {
		return nil, err
	}

	r.engine.running <- struct{}{}
	defer func() { <-r.engine.running }()

	r.deadline = time.Now().Add(r.engine.timeout)
	r.request = req
	r.request.ReadOnly = req.ReadOnly || p.readOnly
	r.LState = lua.NewState(lua.Options{
		SkipOpenLibs: true, CallStackSize: maxCalls, RegistrySize: 256, RegistryGrowStep: 4096, RegistryMaxSize: maxStack,
	})
	defer r.Close()
	defer r.leaveGates()

	var reply []byte
	r.Push(r.function(func(r *run) int {
		reply = r.appendReply(nil, r.execute(p), 0)
		return 0
	}))
	err = r.PCall(0, 0, nil)

	switch {
	case r.exceeded != nil:
		return nil, r.exceeded
	case err != nil:
		return nil, scriptError(err)
	}
	return reply, nil
}

func (r *run) execute(p *program) lua.LValue {
	r.openGlobals()
	r.SetContext(stepCounter{run: r})

	r.Push(r.NewFunctionFromProto(p.proto))
	for _, h := range hooks {
		r.Push(r.function(h.run))
	}
	r.Call(len(hooks), 1) // returns the script as a function
	r.Call(0, 1)
	return r.Get(-1)
}

// scriptError words the error of a script. One that a command has raised is passed on as it is.
func scriptError(err error) error {
	message := "ERR " + err.Error()
	if raised, ok := errors.AsType[*lua.ApiError](err); ok {
		message = "ERR " + toString(raised.Object)
		if text, isReply := errorField(raised.Object); isReply {
			message = string(text)
		}
	}
	return errors.New(message[:min(len(message), maxMessage)])
}
