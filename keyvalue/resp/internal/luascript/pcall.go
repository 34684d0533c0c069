package luascript

import (
	"errors"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

const (
	// failedCallSteps is the cost of an error, for which the interpreter builds a stack trace.
	failedCallSteps = 200
	// threadCost is the size of a full stack.
	threadCost = 16 * maxStack
)

// callInThread is PCall on a stack of its own. An error detaches all closures on its stack from
// their variables, so the functions that go on after it must be on another one.
func (r *run) callInThread() error {
	if r.depth == len(r.threads) {
		if r.depth > 0 {
			r.allocate(threadCost) // this bounds the nesting
		}
		thread, _ := r.NewThread()
		thread.SetContext(stepCounter{run: r})
		r.threads = append(r.threads, thread)
	}

	caller, thread := r.LState, r.threads[r.depth]
	thread.SetTop(0)
	caller.XMoveTo(thread, caller.GetTop())

	r.LState = thread
	r.depth++
	err := thread.PCall(thread.GetTop()-1, lua.MultRet, nil)
	r.depth--
	r.LState = caller

	thread.XMoveTo(caller, thread.GetTop())
	return err
}

// try calls the function at the bottom of the stack with the values above it, and replaces them with its results.
func (r *run) try() (failure lua.LValue, failed bool) {
	err := r.callInThread()
	if err == nil {
		return nil, false
	}
	if r.exceeded != nil {
		r.stop("")
	}

	r.step(failedCallSteps)
	failure = lua.LString("unknown error")
	if raised, ok := errors.AsType[*lua.ApiError](err); ok {
		failure = raised.Object
	}

	// A message may quote a long string. It begins with a space if it has no position.
	if message, ok := failure.(lua.LString); ok {
		failure = r.newString(strings.TrimPrefix(string(message), " "))
	}
	return failure, true
}

func protectedCall(r *run) int {
	r.CheckAny(1)
	failure, failed := r.try()
	if message, isReply := errorField(failure); isReply {
		failure = message
	}

	if failed {
		r.Push(failure)
	}
	r.Insert(lua.LBool(!failed), 1)
	return r.GetTop()
}

func protectedCallWithHandler(r *run) int {
	handler := r.CheckFunction(2)
	r.SetTop(1)

	failure, failed := r.try()
	if failed {
		r.Push(handler)
		r.Push(failure)
		if _, failedAgain := r.try(); failedAgain {
			r.Push(lua.LString("error in error handling"))
		}
		r.SetTop(1)
	}

	r.Insert(lua.LBool(!failed), 1)
	return r.GetTop()
}
