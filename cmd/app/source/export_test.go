package source

import (
	"context"
	"net/http"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/client"
)

// Hosts returns those of the program's service.
func (p *Program) Hosts() []string { return p.hosts(p.watcher.project) }

// Resources returns what the cluster gets for the program.
func (p *Program) Resources() ([]client.Description, error) { return p.watcher.project.resources(nil) }

// Watched returns the program's watched files, and the data files among them.
func (p *Program) Watched() (all, data []string) {
	p.watcher.seen = nil
	for _, c := range p.watcher.changes() {
		name, _ := filepath.Rel(p.path, c.path)
		all = append(all, name)
		if c.kind == dataFile {
			data = append(data, name)
		}
	}
	return all, data
}

// Write is a change of a file. Its program has run for Age, or is stopped.
type Write struct {
	Path                     string
	Age                      time.Duration
	IsNew, IsBusy, IsStopped bool
}

// Restarts returns how many of some changes are saves.
func Restarts(writes ...Write) (count int) {
	w := ownWrites{dropped: new(sync.Map), records: map[string]suspicion{}}
	for _, write := range writes {
		changes := []change{{path: write.Path, isNew: write.IsNew, kind: kindByName(write.Path)}}
		if write.IsStopped {
			w.acquit(changes)
		} else if slices.Contains(w.judge(changes, write.IsBusy, write.Age).saves, write.Path) {
			count++
		}
	}
	return count
}

// CheckTurns returns the check of an instance's secret before a handler, and the secret of the program's children.
func CheckTurns(secret string, next http.Handler) (check http.Handler, childSecret string) {
	childSecret = newTurnSecret()
	return checkTurns(secret, childSecret, next), childSecret
}

// RunCrons starts the program's crons until ctx ends.
func (p *Program) RunCrons(ctx context.Context) { p.runCrons(ctx) }

// RunFirstCron runs the first cron once, and returns how it has ended.
func (p *Program) RunFirstCron(ctx context.Context, c Cluster) error {
	p.cluster = c
	return p.runCron(ctx, p.loaded.Load(), p.loaded.Load().crons[0], time.Now())
}

// ServeLinks opens the program's port for links.
func (p *Program) ServeLinks(c Cluster) (stop func(), err error) {
	p.cluster = c
	return p.serveLinks()
}
