package node

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/sys/durable"
	"github.com/pacelinehq/paceline/monitoring/conditions"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// fileRunning exists in the data directory from a node's start until its graceful shutdown begins, so a start that
// finds it follows a crash. It holds the times of the recent crashes.
const fileRunning = "running"

// instability counts a node's faults that come and go. Its times are those of the machine.
type instability struct {
	mu     sync.Mutex
	counts diagnosis.Instability
}

func (i *instability) update(change func(*diagnosis.Instability)) {
	i.mu.Lock()
	defer i.mu.Unlock()
	change(&i.counts)
}

// noteDropout is the cluster's OnDropout.
func (i *instability) noteDropout(follower string, incarnation uint64) {
	i.update(func(s *diagnosis.Instability) { s.NoteDropout(follower, incarnation, time.Now()) })
}

// timing returns a probe of the disk that also records how long its write took.
func (i *instability) timing(probe func(dir string) (conditions.Space, error)) func(dir string) (conditions.Space, error) {
	return func(dir string) (conditions.Space, error) {
		space, err := probe(dir)
		i.update(func(s *diagnosis.Instability) { s.NoteWrite(space.WriteTime, time.Now()) })
		return space, err
	}
}

// reportInstability returns the counts in cluster time.
func (n *Node) reportInstability() diagnosis.Instability {
	i := &n.diagnostics.instability
	clusterTime := n.cluster.Now()

	i.mu.Lock()
	defer i.mu.Unlock()
	now := time.Now()
	return i.counts.In(func(t time.Time) time.Time { return clusterTime.Add(t.Sub(now)) }, now)
}

// noteProtocols records by which protocols other nodes were heard in the last step.
func (n *Node) noteProtocols(in diagnosis.Input) {
	isHeard := func(m client.Member) bool {
		return m.Name != in.Node && m.LastContactMs >= 0 && m.LastContactMs < diagnosis.Step.Milliseconds()
	}
	follows := in.Cluster.Leader != "" && in.Cluster.Leader != in.Node && in.Age < diagnosis.Step
	byTCP := follows || slices.ContainsFunc(in.Cluster.Members, isHeard)
	byUDP := n.cluster.HeardUDPWithin(diagnosis.Step)

	n.diagnostics.instability.update(func(s *diagnosis.Instability) { s.NoteStep(byTCP, byUDP, time.Now()) })
}

// noteStart counts a crash if the last process did not shut down gracefully. A node also runs without that record.
func (n *Node) noteStart() {
	if n.env.Storage != nil {
		return
	}

	crashes, err := markRunning(n.cfg.DataDir, time.Now())
	if err != nil {
		n.log.Warn("cannot record the start; status may not report crashes of this node", "err", err)
	}
	n.diagnostics.instability.update(func(s *diagnosis.Instability) { s.Crashes = crashes })
}

// markRunning writes [fileRunning], and returns the crashes that have led up to this start.
func markRunning(dir string, now time.Time) (diagnosis.Recurrence, error) {
	path := filepath.Join(dir, fileRunning)

	var counts diagnosis.Instability
	if raw, err := os.ReadFile(path); err == nil {
		if json.Unmarshal(raw, &counts.Crashes) != nil { // a damaged file still proves this crash
			counts.Crashes = diagnosis.Recurrence{}
		}
		counts.NoteCrash(now)
	}

	raw, err := json.Marshal(counts.Crashes)
	if err != nil {
		return counts.Crashes, err
	}
	return counts.Crashes, durable.WriteFile(path, raw)
}

// noteShutdown keeps the next start from counting a crash. It does not wait long for a disk that hangs.
func (n *Node) noteShutdown() {
	if n.env.Storage != nil {
		return
	}

	ctx, removed := context.WithTimeout(context.Background(), announceTimeout)
	go func() {
		defer removed()
		err := os.Remove(filepath.Join(n.cfg.DataDir, fileRunning))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			n.log.Warn("cannot record the shutdown; the next start will count it as a crash", "err", err)
		}
	}()
	<-ctx.Done()
}
