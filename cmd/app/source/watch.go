package source

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

const (
	// pollInterval is the time between two scans of a small folder.
	pollInterval = 100 * time.Millisecond
	// quickScan is the longest scan that is also made for each request.
	quickScan = 5 * time.Millisecond
	// maxUnquietRounds bounds the wait for files that keep changing.
	maxUnquietRounds = 20
)

// snapshot has the watched files, by absolute path.
type snapshot map[string]fs.FileInfo

// changesSince returns the paths that were added, removed, replaced or written.
func (s snapshot) changesSince(old snapshot) (paths []string) {
	for path, now := range s {
		was, existed := old[path]
		isSame := existed && os.SameFile(was, now) && was.ModTime().Equal(now.ModTime()) && was.Size() == now.Size() && was.Mode() == now.Mode()
		if !isSame {
			paths = append(paths, path)
		}
	}
	for path := range old {
		if s[path] == nil {
			paths = append(paths, path)
		}
	}

	slices.Sort(paths)
	return paths
}

// watcher finds the saves of a project by polling.
type watcher struct {
	project *project
	// settings is where the project's settings are, or may appear.
	settings string
	// onlySettings leaves the program's own files out.
	onlySettings bool
	// outputs are the files to which dev itself prints.
	outputs []fs.FileInfo
	// seen is what the running version has started from, and took how long the last scan took.
	seen snapshot
	took time.Duration
	// list is what the last scan has gone by.
	list *watchList
}

// changes returns the files that differ from those seen so far, and counts them as seen.
func (w *watcher) changes() (changes []change) {
	before := w.seen
	w.seen = w.scan()
	for _, path := range w.seen.changesSince(before) {
		changes = append(changes, change{path: path, isNew: before[path] == nil, kind: w.list.kindOf(path, w.seen[path])})
	}
	return changes
}

// interval returns the pause between scans, which take at most a fifth of a core.
func (w *watcher) interval() time.Duration { return max(pollInterval, 4*w.took) }

// settle waits for a round without a change, so that a save is complete.
func (w *watcher) settle(ctx context.Context) {
	w.seen = w.scan()
	for range maxUnquietRounds {
		if !async.Sleep(ctx, pollInterval) || len(w.changes()) == 0 {
			return
		}
	}
}

// follow watches a project that was just read. A save of its settings or secrets since the last scan still counts.
func (w *watcher) follow(p *project) {
	before := w.seen
	w.project = p
	w.seen = w.scan()
	if before == nil {
		return
	}

	for _, path := range []string{w.settings, w.envPath()} {
		delete(w.seen, path)
		if before[path] != nil {
			w.seen[path] = before[path]
		}
	}
}

// envPath returns where the project's secrets are, or may appear.
func (w *watcher) envPath() string { return filepath.Join(filepath.Dir(w.settings), envFile) }

// scan lists the project's files. One that cannot be read counts as missing.
func (w *watcher) scan() snapshot {
	began := time.Now()
	defer func() { w.took = time.Since(began) }()

	files := snapshot{}
	add := func(path string) {
		info, err := os.Stat(path) // of a link's target
		if err == nil && info.Mode().IsRegular() && !w.isOutput(info) && !w.project.build.Writes(path) {
			files[path] = info
		}
	}

	p := w.project
	w.list, _ = p.watchList() // a launch reports an invalid file
	add(w.settings)
	if w.onlySettings {
		return files
	}

	add(w.envPath())
	if p.file != "" {
		add(filepath.Join(p.dir, p.file))
		return files
	}

	for _, name := range settingFiles {
		add(filepath.Join(p.dir, name))
	}
	w.list.walk(add)
	if p.isGo() {
		delete(files, p.commandPath()) // the developer's own build, for a deploy
	} else {
		add(p.commandPath())
	}
	return files
}

func (w *watcher) isOutput(info fs.FileInfo) bool {
	return slices.ContainsFunc(w.outputs, func(output fs.FileInfo) bool { return os.SameFile(output, info) })
}

// describe names changed files for the terminal.
func (w *watcher) describe(paths []string) string {
	names := make([]string, len(paths))
	for n, path := range paths {
		names[n] = strings.TrimPrefix(path, w.project.dir+string(filepath.Separator))
	}
	return abridge(names)
}
