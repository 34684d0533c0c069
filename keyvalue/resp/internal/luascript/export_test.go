package luascript

// Observe returns a function like e.Run, and one that returns what the running script has been charged.
func Observe(e *Engine) (allocated func() int, execute func(Request) ([]byte, error)) {
	r := &run{engine: e}
	return func() int { return r.allocated }, r.serve
}
