package nodereport

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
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

// Instability counts a node's faults that come and go. Its times are those of the machine.
type Instability struct {
	mu     sync.Mutex
	counts diagnosis.Instability
}

func (i *Instability) update(change func(*diagnosis.Instability)) {
	i.mu.Lock()
	defer i.mu.Unlock()
	change(&i.counts)
}

// NoteDropout counts a follower that has dropped out while this node led.
func (i *Instability) NoteDropout(follower string, incarnation uint64) {
	i.update(func(s *diagnosis.Instability) { s.NoteDropout(follower, incarnation, time.Now()) })
}

// Timing returns a probe of the disk that also records how long its write took.
func (i *Instability) Timing(probe func(dir string) (conditions.Space, error)) func(dir string) (conditions.Space, error) {
	return func(dir string) (conditions.Space, error) {
		space, err := probe(dir)
		i.update(func(s *diagnosis.Instability) { s.NoteWrite(space.WriteTime, time.Now()) })
		return space, err
	}
}

// Counts returns the counts in cluster time.
func (i *Instability) Counts(clusterTime time.Time) diagnosis.Instability {
	i.mu.Lock()
	defer i.mu.Unlock()
	now := time.Now()
	return i.counts.In(func(t time.Time) time.Time { return clusterTime.Add(t.Sub(now)) }, now)
}

// NoteProtocols records by which protocols other nodes were heard in the last step.
func (i *Instability) NoteProtocols(in diagnosis.Input, byUDP bool) {
	isHeard := func(m client.Member) bool {
		return m.Name != in.Node && m.LastContactMs >= 0 && m.LastContactMs < diagnosis.Step.Milliseconds()
	}
	follows := in.Cluster.Leader != "" && in.Cluster.Leader != in.Node && in.Age < diagnosis.Step
	byTCP := follows || slices.ContainsFunc(in.Cluster.Members, isHeard)

	i.update(func(s *diagnosis.Instability) { s.NoteStep(byTCP, byUDP, time.Now()) })
}

// NoteStart counts a crash if the last process of a data directory did not shut down gracefully.
// A node also runs without that record.
func (i *Instability) NoteStart(dir string, log *slog.Logger) {
	crashes, err := markRunning(dir, time.Now())
	if err != nil {
		log.Warn("cannot record the start; status may not report crashes of this node", "err", err)
	}
	i.update(func(s *diagnosis.Instability) { s.Crashes = crashes })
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

// removeTimeout bounds the wait for a disk that hangs.
const removeTimeout = time.Second

// NoteShutdown keeps the next start from counting a crash.
func NoteShutdown(dir string, log *slog.Logger) {
	ctx, removed := context.WithTimeout(context.Background(), removeTimeout)
	go func() {
		defer removed()
		err := os.Remove(filepath.Join(dir, fileRunning))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			log.Warn("cannot record the shutdown; the next start will count it as a crash", "err", err)
		}
	}()
	<-ctx.Done()
}
