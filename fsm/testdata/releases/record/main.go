// Command record turns tapped logs into a recording for TestReleaseLogs; see ../record.sh.
//
// It keeps a log for as long as it shows something new: a command, a field or a sentence in a
// row, or a refusal. Every command gets a request id, because the state then stores its error.
// To provoke the refusals that no test has, it also tries commands in the states of other logs,
// and with each field set to odd values.
package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"log"
	"maps"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
)

// step is a line of the recording, as in releaselog_test.go.
type step struct {
	First  bool         `json:"first,omitempty"`
	Probe  bool         `json:"probe,omitempty"`
	Entry  fsm.LogEntry `json:"entry"`
	Digest uint64       `json:"digest"`
	Errors []string     `json:"errors,omitempty"`
}

type recorder struct {
	seen     map[string]bool
	varied   map[string]int            // how many commands of each name were varied
	samples  map[string][]fsm.Envelope // accepted commands, by name
	requests int
}

func main() {
	var logs [][]fsm.LogEntry
	for _, file := range os.Args[1:] {
		logs = append(logs, readTap(file)...)
	}
	slices.SortStableFunc(logs, func(a, b []fsm.LogEntry) int { return cmp.Compare(len(a), len(b)) })

	r := &recorder{seen: map[string]bool{}, varied: map[string]int{}, samples: map[string][]fsm.Envelope{}}
	out := json.NewEncoder(os.Stdout)
	for _, entries := range logs {
		for i, s := range r.record(entries) {
			s.First = i == 0
			check(out.Encode(s))
		}
	}
}

func readTap(path string) (logs [][]fsm.LogEntry) {
	file, err := os.Open(path)
	check(err)

	for in := json.NewDecoder(bufio.NewReader(file)); in.More(); {
		var line struct {
			Log   int
			Entry fsm.LogEntry
		}
		check(in.Decode(&line))
		for len(logs) <= line.Log {
			logs = append(logs, nil)
		}
		logs[line.Log] = append(logs[line.Log], line.Entry)
	}
	return logs
}

// record returns the steps of a log up to the last that shows something new.
func (r *recorder) record(entries []fsm.LogEntry) (steps []step) {
	state, keep := fsm.NewState(), 0
	for _, raw := range entries {
		entry, err := fsm.DecodeEntry(raw.Data)
		if err != nil || raw.Index <= state.Index() {
			continue
		}
		s, next, isNew := r.apply(state, raw, *entry, "")
		if next == nil {
			continue
		}

		if isNew {
			steps = append(steps, r.probes(state, raw, *entry)...)
			keep = len(steps) + 1
		}
		steps = append(steps, s)
		state = next
	}
	return steps[:keep]
}

// probes returns what might have been in the log in place of an entry, where that shows something new.
func (r *recorder) probes(state *fsm.State, raw fsm.LogEntry, entry fsm.Entry) (steps []step) {
	try := func(before []fsm.Envelope, c fsm.Envelope, label string) {
		probe := fsm.Entry{Time: entry.Time, Commands: append(slices.Clone(before), c)}
		s, _, isNew := r.apply(state, raw, probe, label)
		if isNew {
			s.Probe = true
			steps = append(steps, s)
		}
	}

	for _, name := range slices.Sorted(maps.Keys(r.samples)) {
		for _, c := range r.samples[name] {
			try(nil, c, "")
		}
	}

	const maxVaried, maxSamples, maxBefore = 12, 4, 24
	for i, c := range entry.Commands[:min(len(entry.Commands), maxBefore)] {
		command, err := c.Open()
		if err != nil || (r.varied[c.Name] >= maxVaried && !r.isNew("shape", c.Name, fields(c.Body))) {
			continue
		}
		r.varied[c.Name]++
		if len(r.samples[c.Name]) < maxSamples {
			r.samples[c.Name] = append(r.samples[c.Name], c)
		}

		var content any = command
		if s, is := command.(fsm.SessionCommand); is {
			content = s.Command
		}
		value := reflect.New(reflect.TypeOf(content)).Elem()
		value.Set(reflect.ValueOf(content))
		vary(value, "", 0, func(label string) {
			body, err := json.Marshal(value.Interface())
			if err == nil {
				try(entry.Commands[:i], fsm.Envelope{Name: c.Name, Body: body, Actor: c.Actor}, label)
			}
		})
	}
	return steps
}

// apply applies an entry to a state. The next state is nil for an entry that later versions may
// treat differently: one that stops the machine, panics, or names a level of the future.
// An accepted command is new the first time that it has a label.
func (r *recorder) apply(state *fsm.State, raw fsm.LogEntry, entry fsm.Entry, label string) (s step, next *fsm.State, isNew bool) {
	entry.Commands = slices.Clone(entry.Commands)
	for i := range entry.Commands {
		c := &entry.Commands[i]
		command, _ := c.Open()
		if raise, is := command.(fsm.RaiseLevel); is && raise.To > fsm.NewestLevel {
			return s, nil, false
		}
		r.requests++
		c.RequestID = cmp.Or(c.RequestID, fmt.Sprint("r", r.requests))
	}
	raw.Data = entry.Encode()

	defer func() {
		if recover() != nil { // Apply catches the panics of commands, but not those of the indexes that it then updates
			next, isNew = nil, false
		}
	}()
	m := fsm.NewMachine()
	m.Replace(state)
	outcomes, err := m.Apply([]fsm.LogEntry{raw})
	next = m.State()
	if err != nil || next.Quarantine.Len() > 0 || next.Level() > fsm.NewestLevel {
		return s, nil, false
	}

	s = step{Entry: raw, Digest: next.Digest()}
	var facts []string
	for i, err := range outcomes[0].Errs {
		name := entry.Commands[i].Name
		switch {
		case err != nil:
			text, _ := json.Marshal(err)
			s.Errors = append(s.Errors, string(text))
			facts = append(facts, sentences(name, text)...)
		case label != "" && i == len(entry.Commands)-1:
			facts = append(facts, name+label)
		default:
			facts = append(facts, fmt.Sprint(name, next.Level()))
		}
	}
	for _, change := range outcomes[0].Changes {
		if !strings.HasPrefix(change.Table, "request") {
			row, _ := json.Marshal(change.New())
			facts = append(facts, sentences(change.Table, row)...)
		}
	}

	for _, fact := range facts {
		isNew = r.isNew(fact) || isNew
	}
	return s, next, isNew
}

func (r *recorder) isNew(parts ...string) bool {
	fact := strings.Join(parts, " ")
	seen := r.seen[fact]
	r.seen[fact] = true
	return !seen
}

var (
	jsonText = regexp.MustCompile(`"(\w+)":("(?:[^"\\]|\\.)*")?`)
	variable = regexp.MustCompile(`\\".*?\\"|[^\s"]*[0-9A-Z/_=@!-][^\s"]*|\w{30,}`)
)

// sentences returns the fields of a JSON document, with their texts if those are sentences,
// less the numbers and names in them.
func sentences(prefix string, document []byte) (facts []string) {
	for _, m := range jsonText.FindAllStringSubmatch(string(document), -1) {
		fact := prefix + " " + m[1]
		if m[1] == "field" || m[1] == "state" || (m[1] != "key" && strings.Contains(m[2], " ")) {
			fact += " " + strings.Join(strings.Fields(variable.ReplaceAllString(m[2], "")), " ")
		}
		facts = append(facts, fact)
	}
	return facts
}

// fields returns the set of field names in a JSON document.
func fields(document []byte) string {
	var names []string
	for _, m := range jsonText.FindAllSubmatch(document, -1) {
		names = append(names, string(m[1]))
	}
	slices.Sort(names)
	return strings.Join(slices.Compact(names), ",")
}

// vary sets each part of a value to odd values in turn, calls try for each, and restores it.
func vary(v reflect.Value, path string, depth int, try func(label string)) {
	if !v.CanSet() || depth > 8 {
		return
	}
	was := reflect.New(v.Type()).Elem()
	was.Set(v)
	defer v.Set(was)

	set := func(values ...any) {
		for i, to := range values {
			v.Set(reflect.ValueOf(to).Convert(v.Type()))
			try(fmt.Sprint(path, "=", i))
		}
		v.Set(was)
	}
	switch {
	case v.Kind() == reflect.String:
		set("", "x", "/x", "../A b\n\x00", strings.Repeat("x", 5000))
	case v.Kind() == reflect.Bool:
		set(false, true)
	case v.CanInt(), v.CanUint(), v.CanFloat():
		set(0, -1, 1, 1000, int64(1e9), int64(1e18))
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			vary(v.Field(i), path+"."+v.Type().Field(i).Name, depth+1, try)
		}
	case v.Kind() == reflect.Pointer:
		set(reflect.Zero(v.Type()).Interface())
		if v.IsNil() {
			v.Set(reflect.New(v.Type().Elem()))
		}
		vary(v.Elem(), path, depth+1, try)
	case v.Kind() == reflect.Slice:
		if v.Len() == 0 {
			v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		}
		vary(v.Index(0), path+"[]", depth+1, try)
		set(reflect.Zero(v.Type()).Interface(), repeated(v, 2), repeated(v, 300))
	case v.Type() == reflect.TypeFor[map[string]string]():
		many := map[string]string{}
		for i := range 300 {
			many[fmt.Sprint("k", i)] = "v"
		}
		type labels = map[string]string
		set(labels{}, labels{"k": "v"}, labels{"": ""}, labels{"a =b": "v"}, labels{"k": "\x00"},
			labels{"PACELINE_X": "v"}, labels{"k": strings.Repeat("x", 70000)}, many)
	}
}

// repeated returns a slice with n times the first element of another.
func repeated(slice reflect.Value, n int) any {
	out := reflect.MakeSlice(slice.Type(), n, n)
	for i := range n {
		out.Index(i).Set(slice.Index(0))
	}
	return out.Interface()
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
