package source

import (
	"maps"
	"math"
	"path/filepath"
	"slices"
	"sync"
	"time"
)

const (
	// afterStart and afterRequest are how long after either a change is still blamed on the program.
	afterStart   = time.Second
	afterRequest = 500 * time.Millisecond
	// maxActiveSeconds is in how many seconds of a version requests may have begun until they prove nothing: under steady traffic,
	// any edit is just after one.
	maxActiveSeconds = 5
	// sameAge is by how much the times of a program's timer differ between two starts.
	sameAge = 300 * time.Millisecond

	// A change that is not suspect sets a file's strikes to cleared.
	cleared = -1
	// hintStrikes is after how many suspect changes the terminal asks about a file that is never dropped.
	hintStrikes = 5
)

// fileKind says how likely it is that the program has written a file.
type fileKind int

const (
	// codeFile is never dropped, because an edit that is not served is worse than a restart.
	codeFile fileKind = iota
	// documentFile is usually the developer's or their compiler's. But a program may keep its state in YAML, or render a page.
	documentFile
	dataFile
)

// dropStrikes returns at how many strikes a file of this kind is no longer watched.
func (k fileKind) dropStrikes() int {
	switch k {
	case dataFile:
		return 2
	case documentFile:
		return 4
	default:
		return math.MaxInt
	}
}

// change is a file that differs from the one that the running version has started with.
type change struct {
	path  string
	isNew bool
	kind  fileKind
}

// suspicion is the record of a file, or of the new files in a folder.
type suspicion struct {
	// strikes counts the suspect changes in a row, and age is how long the program had run at the last change.
	strikes int
	age     time.Duration
}

// verdict sorts changed paths.
type verdict struct {
	// saves restart the program. Among them, doubted are those that it may have written, but that are never dropped.
	saves, doubted []string
	// dropped are no longer watched from now on.
	dropped []string
}

// ownWrites finds the data files that the program writes itself. Polling cannot tell who wrote, so it goes by the time.
type ownWrites struct {
	dropped *sync.Map
	records map[string]suspicion
	// isOnTrial says that a file's next suspect change drops it. The program rests first, so that an editor can clear the file.
	isOnTrial bool
	// followsCode says that the last save had code. A compiler that watches it, such as tsc --watch, writes next.
	followsCode bool
}

// judge decides on the changes of one scan. isBusy says that the program has just started or handled a request.
func (w *ownWrites) judge(changes []change, isBusy bool, age time.Duration) (v verdict) {
	next := map[string]suspicion{} // a folder gets one strike, however many files are new
	for _, c := range changes {
		if _, isDropped := w.dropped.Load(c.path); isDropped && c.kind != codeFile {
			continue
		}

		strikes := cleared
		for _, key := range c.keys() {
			next[key] = w.records[key].after(isBusy, age)
			if c.kind == documentFile && w.followsCode {
				next[key] = suspicion{strikes: cleared}
			}
			strikes = max(strikes, next[key].strikes)
		}

		switch {
		case strikes >= c.kind.dropStrikes():
			w.dropped.Store(c.path, true)
			v.dropped = append(v.dropped, c.path)
			continue
		case strikes == c.kind.dropStrikes()-1:
			w.isOnTrial = true
		case strikes > 0 && strikes%hintStrikes == 0:
			v.doubted = append(v.doubted, c.path)
		}
		v.saves = append(v.saves, c.path)
	}

	maps.Copy(w.records, next)
	if len(v.saves) > 0 {
		w.followsCode = slices.ContainsFunc(changes, func(c change) bool { return c.kind == codeFile })
	}
	return v
}

// keys returns the records that a change counts for. A program may give each file that it writes a new name.
func (c change) keys() []string {
	if c.isNew && c.kind != codeFile {
		return []string{c.path, filepath.Dir(c.path)}
	}
	return []string{c.path}
}

// after returns the record after one more change.
func (s suspicion) after(isBusy bool, age time.Duration) suspicion {
	isLikeTimer := s.age > 0 && (age-s.age).Abs() < sameAge
	if isBusy || isLikeTimer {
		return suspicion{strikes: s.strikes + 1, age: age}
	}
	return suspicion{strikes: cleared, age: age}
}

// acquit clears files that have changed while the program was stopped.
func (w *ownWrites) acquit(changes []change) {
	for _, c := range changes {
		w.records[c.path] = suspicion{strikes: cleared}
		w.records[filepath.Dir(c.path)] = suspicion{strikes: cleared}
	}
}
