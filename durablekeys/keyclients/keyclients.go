// Package keyclients remembers the instances of a node that may have the address of its keys port.
//
// Such an instance sends its token there until it ends, also after its group's durable keys were turned off. The state
// does not record that, and the instance outlives the node's process. So the node keeps the list in a file, and holds the
// port while the list has an entry.
package keyclients

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"sync"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/durable"
)

// List has the instances of one node that may call its keys port.
type List struct {
	node    string
	port    int
	path    string
	log     *slog.Logger
	changed chan struct{}

	mu     sync.Mutex
	seenAt map[string]uint64 // by instance, the index of a state that has it
}

// Open returns the list that is saved at path. With an empty path, the list is only in memory.
func Open(node string, port int, path string, log *slog.Logger) *List {
	l := &List{node: node, port: port, path: path, log: log, changed: make(chan struct{}, 1), seenAt: map[string]uint64{}}
	if path == "" {
		return l
	}

	var saved map[string]uint64
	content, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(content, &saved)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn("cannot read which instances use --keys-port; restart the groups whose durable keys were turned off", "error", err)
	}
	if saved != nil {
		l.seenAt = saved
	}
	return l
}

// Update follows a state, and reports whether any instance may call the port. It does not wait for the disk.
func (l *List) Update(s *fsm.State) bool {
	l.mu.Lock()
	defer l.mu.Unlock()

	for id, index := range l.seenAt {
		i, exists := s.Instances.Get(id)
		if s.Index() >= index && (!exists || i.State.Terminal()) {
			delete(l.seenAt, id)
			l.markChanged()
		}
	}

	for _, id := range l.clientsIn(s) {
		if _, isKnown := l.seenAt[id]; !isKnown {
			l.seenAt[id] = s.Index()
			l.markChanged()
		}
	}
	return len(l.seenAt) > 0
}

// clientsIn returns the node's instances that have the address by a state, or may get it at any moment. While a service has
// the port, the agent launches none.
func (l *List) clientsIn(s *fsm.State) (ids []string) {
	var all []*fsm.Instance
	for name, g := range s.Groups.All() {
		if !g.Service.IsDurable() {
			continue
		}

		shardMap, _, exists := s.DurableKeyspaces(name)
		for _, i := range s.InstancesOf(name) {
			if exists && i.Node == l.node && !i.State.Terminal() && !durablekeys.LacksStorage(i, shardMap) {
				all = append(all, i)
			}
		}
	}

	isFree := len(all) > 0 && !hasService(s, l.port)
	for _, i := range all {
		if isFree || i.State == fsm.Running {
			ids = append(ids, i.ID)
		}
	}
	return ids
}

func hasService(s *fsm.State, port int) bool {
	for _, g := range s.Groups.All() {
		if slices.Contains(g.Service.NodePorts(), port) {
			return true
		}
	}
	return false
}

func (l *List) markChanged() {
	select {
	case l.changed <- struct{}{}:
	default:
	}
}

// Run saves the list after each change, until ctx ends.
func (l *List) Run(ctx context.Context) {
	for l.path != "" {
		select {
		case <-ctx.Done():
			return
		case <-l.changed:
		}

		if err := l.save(); err != nil {
			l.log.Warn("cannot save which instances use --keys-port", "error", err)
		}
	}
}

func (l *List) save() error {
	l.mu.Lock()
	content, err := json.Marshal(l.seenAt)
	l.mu.Unlock()
	if err != nil {
		return err
	}
	return durable.WriteFile(l.path, content)
}
