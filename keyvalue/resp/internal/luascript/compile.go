package luascript

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/parse"
)

// chunkName is what error messages call a script.
const chunkName = "user_script"

// program is a compiled script. It is shared between runs, and never changed.
type program struct {
	proto    *lua.FunctionProto
	readOnly bool
	size     int // bytes
}

func compile(script string) (p *program, err error) {
	if len(script) > MaxScript {
		return nil, fmt.Errorf("ERR the script is too long; at most %d bytes are allowed", MaxScript)
	}

	p = &program{}
	body, err := p.parseShebang(script)
	if err != nil {
		return nil, err
	}

	p.proto, err = compileBody(body)
	if err != nil {
		return nil, fmt.Errorf("ERR Error compiling script (new function): %w", err)
	}
	p.size = 2*len(script) + shrink(p.proto)
	return p, nil
}

func compileBody(body string) (proto *lua.FunctionProto, err error) {
	defer func() { // the rewriter reports its limits so, and the compiler some of its own
		if failure := recover(); failure != nil {
			err = fmt.Errorf("%v", failure)
		}
	}()

	chunk, err := parse.Parse(strings.NewReader(body), chunkName)
	if err != nil {
		return nil, err
	}
	return lua.Compile(instrument(chunk), chunkName)
}

// parseShebang reads a first line such as "#!lua flags=no-writes". The rest keeps its line numbers.
func (p *program) parseShebang(script string) (body string, err error) {
	if !strings.HasPrefix(script, "#!") {
		return script, nil
	}
	end := strings.IndexByte(script, '\n')
	if end < 0 {
		return "", errors.New("ERR Invalid script shebang")
	}

	words := strings.Fields(script[:end])
	if words[0] != "#!lua" {
		return "", fmt.Errorf("ERR Unexpected engine in script shebang: %s", words[0])
	}
	for _, option := range words[1:] {
		flags, found := strings.CutPrefix(option, "flags=")
		if !found {
			return "", fmt.Errorf("ERR Unknown lua shebang option: %s", option)
		}

		for flag := range strings.SplitSeq(flags, ",") {
			switch flag {
			case "no-writes":
				p.readOnly = true
			case "", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys":
			default:
				return "", fmt.Errorf("ERR Unexpected flag in script shebang: %s", flag)
			}
		}
	}
	return script[end:], nil
}

// shrink drops the spare capacity that the compiler leaves, 17 KiB for each function, and returns the remaining size.
func shrink(f *lua.FunctionProto) (size int) {
	f.Code = slices.Clone(f.Code)
	f.Constants = slices.Clone(f.Constants)
	f.FunctionPrototypes = append([]*lua.FunctionProto(nil), f.FunctionPrototypes...)
	f.DbgSourcePositions = slices.Clone(f.DbgSourcePositions)
	f.DbgCalls = append([]lua.DbgCall(nil), f.DbgCalls...)

	size = 2048 + 16*len(f.Code) + 96*len(f.Constants) + 32*len(f.DbgCalls) + 64*len(f.DbgLocals) + 32*len(f.DbgUpvalues)
	for _, inner := range f.FunctionPrototypes {
		size += shrink(inner)
	}
	return size
}
