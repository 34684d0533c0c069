package cluster

import (
	"context"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// raftLogger passes the log lines of hashicorp/raft to an slog.Logger.
type raftLogger struct {
	log  *slog.Logger
	name string
	args []any
	// peers limits repeated lines about other nodes; nil means no limit.
	peers *seldom
}

var _ hclog.Logger = (*raftLogger)(nil)

var slogLevels = map[hclog.Level]slog.Level{
	hclog.Trace: slog.LevelDebug - 4, hclog.Debug: slog.LevelDebug, hclog.Info: slog.LevelInfo,
	hclog.Warn: slog.LevelWarn, hclog.Error: slog.LevelError,
}

// enabled reports whether lines of a level are logged.
func (l *raftLogger) enabled(level hclog.Level) bool {
	return l.log.Enabled(context.Background(), slogLevels[level])
}

// saidElsewhere lists errors and warnings of Raft that operators need not read.
// Each peer that stops closes its connection, and a failed heartbeat is followed
// by a failed appendEntries, which is logged.
var saidElsewhere = []string{
	"failed to decode incoming command", "failed to flush response", "failed to heartbeat to", "failed to contact",
}

// catchUp lists the warnings of a follower whose log differs from a new leader's.
var catchUp = []string{"failed to get previous log", "previous log term mis-match", "clearing log suffix"}

// Log implements [hclog.Logger].
func (l *raftLogger) Log(level hclog.Level, msg string, args ...any) {
	if slices.Contains(saidElsewhere, msg) {
		level = hclog.Debug
	}
	if key, is := ofPeer(msg, args); is && level >= hclog.Warn && l.peers != nil {
		more, tell := l.peers.mayTell(key, peerTrouble, time.Now())
		if !tell {
			level = hclog.Debug
		}
		msg += leftOut(more)
	}
	if !l.enabled(level) {
		return
	}
	out := make([]any, len(args))
	for i, a := range args {
		if i%2 == 0 && (a == slog.TimeKey || a == "node") { // the record has them already
			a = fmt.Sprint("raft_", a)
		}
		switch v := a.(type) {
		case hclog.Format:
			if format, ok := v[0].(string); ok {
				a = fmt.Sprintf(format, v[1:]...)
			}
		case error:
			a = v.Error()
		case fmt.Stringer:
			a = v.String()
		}
		out[i] = a
	}
	l.log.Log(context.Background(), slogLevels[level], msg, out...)
}

// peerTrouble is how long trouble with another node or an election must last
// before it is logged as a warning. Most of it is over sooner, because nodes
// restart and leaders are elected.
const peerTrouble = time.Second

// ofPeer reports whether a line of Raft is about another node or an election. The
// key is the same for each repetition.
func ofPeer(msg string, args []any) (key string, is bool) {
	for i := 0; i+1 < len(args); i += 2 {
		switch args[i] {
		case "peer", "target", "candidate", "from", "server-id":
			return fmt.Sprint(msg, args[i+1]), true
		}
	}
	return msg, strings.Contains(msg, "elect") || slices.Contains(catchUp, msg)
}

// Trace implements [hclog.Logger].
func (l *raftLogger) Trace(msg string, args ...any) { l.Log(hclog.Trace, msg, args...) }

// Debug implements [hclog.Logger].
func (l *raftLogger) Debug(msg string, args ...any) { l.Log(hclog.Debug, msg, args...) }

// Info implements [hclog.Logger].
func (l *raftLogger) Info(msg string, args ...any) { l.Log(hclog.Info, msg, args...) }

// Warn implements [hclog.Logger].
func (l *raftLogger) Warn(msg string, args ...any) { l.Log(hclog.Warn, msg, args...) }

// Error implements [hclog.Logger].
func (l *raftLogger) Error(msg string, args ...any) { l.Log(hclog.Error, msg, args...) }

// IsTrace implements [hclog.Logger].
func (l *raftLogger) IsTrace() bool { return l.enabled(hclog.Trace) }

// IsDebug implements [hclog.Logger].
func (l *raftLogger) IsDebug() bool { return l.enabled(hclog.Debug) }

// IsInfo implements [hclog.Logger].
func (l *raftLogger) IsInfo() bool { return l.enabled(hclog.Info) }

// IsWarn implements [hclog.Logger].
func (l *raftLogger) IsWarn() bool { return l.enabled(hclog.Warn) }

// IsError implements [hclog.Logger].
func (l *raftLogger) IsError() bool { return l.enabled(hclog.Error) }

// ImpliedArgs implements [hclog.Logger].
func (l *raftLogger) ImpliedArgs() []any { return l.args }

// With implements [hclog.Logger].
func (l *raftLogger) With(args ...any) hclog.Logger {
	return &raftLogger{log: l.log.With(args...), name: l.name, args: append(l.args[:len(l.args):len(l.args)], args...), peers: l.peers}
}

// Name implements [hclog.Logger].
func (l *raftLogger) Name() string { return l.name }

// Named implements [hclog.Logger].
func (l *raftLogger) Named(name string) hclog.Logger { return l.ResetNamed(l.name + "." + name) }

// ResetNamed implements [hclog.Logger].
func (l *raftLogger) ResetNamed(name string) hclog.Logger {
	return &raftLogger{log: l.log, name: name, args: l.args, peers: l.peers}
}

// SetLevel implements [hclog.Logger]; the level is that of the slog.Logger.
func (l *raftLogger) SetLevel(hclog.Level) {}

// GetLevel implements [hclog.Logger].
func (l *raftLogger) GetLevel() hclog.Level {
	for _, level := range []hclog.Level{hclog.Trace, hclog.Debug, hclog.Info, hclog.Warn} {
		if l.enabled(level) {
			return level
		}
	}
	return hclog.Error
}

// StandardLogger implements [hclog.Logger].
func (l *raftLogger) StandardLogger(o *hclog.StandardLoggerOptions) *log.Logger {
	return log.New(l.StandardWriter(o), "", 0)
}

// StandardWriter implements [hclog.Logger].
func (l *raftLogger) StandardWriter(*hclog.StandardLoggerOptions) io.Writer {
	return &prefixWriter{log: l.log}
}

// prefixWriter turns lines such as "[WARN] memberlist: text" into log records
// with the level from the prefix.
type prefixWriter struct {
	log       *slog.Logger
	strangers seldom
}

// Write logs one line, at the level that its prefix names, such as "[WARN]".
func (w *prefixWriter) Write(p []byte) (int, error) {
	line := strings.TrimSpace(string(p))
	level := slog.LevelInfo
	if rest, ok := strings.CutPrefix(line, "["); ok {
		if prefix, text, ok := strings.Cut(rest, "] "); ok {
			line = strings.TrimPrefix(text, "memberlist: ")
			level = levelOf(prefix)
		}
	}
	if strings.Contains(line, net.ErrClosed.Error()) { // this node closed it, because it ends
		level = slog.LevelDebug
	}
	if strings.HasPrefix(line, "Refuting a dead message") { // the others remember the node's last shutdown
		level = slog.LevelInfo
	}
	if level > slog.LevelInfo && strings.Contains(line, senderMark) {
		more, tell := w.strangers.mayTell("", 0, time.Now())
		if !tell {
			return len(p), nil
		}
		line += leftOut(more)
	}
	w.log.Log(context.Background(), level, line)
	return len(p), nil
}

// senderMark is part of each line that memberlist writes about a message from the
// network. Anyone can send invalid messages, so these lines are limited.
const senderMark = " from="

// seldom allows one line per minute of each kind. The zero value is ready to use.
type seldom struct {
	mu   sync.Mutex
	told map[string]*repetition
}

// repetition counts the repetitions of one line.
type repetition struct {
	began, last, told time.Time
	untold            int
}

// repetitionEnds is how long a line must be absent to count as new. Raft waits up
// to 10 s between two attempts.
const repetitionEnds = 15 * time.Second

// mayTell reports whether a line may be logged: once it has been repeated for the
// given time, and then once per minute. It also returns how many repetitions were
// left out before it.
func (s *seldom) mayTell(key string, lasts time.Duration, now time.Time) (untold int, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.told[key]
	if r == nil {
		if s.told == nil {
			s.told = map[string]*repetition{}
		}
		r = &repetition{}
		s.told[key] = r
	}
	if now.Sub(r.last) > repetitionEnds {
		r.began = now
	}
	r.last = now
	if now.Sub(r.began) < lasts || now.Sub(r.told) < time.Minute {
		r.untold++
		return 0, false
	}
	untold, r.told, r.untold = r.untold, now, 0
	return untold, true
}

// leftOut returns a note about the lines that were not logged.
func leftOut(untold int) string {
	if untold == 0 {
		return ""
	}
	return fmt.Sprintf(" (%d similar lines suppressed)", untold)
}

// levelOf returns the log level for a prefix such as "WARN".
func levelOf(prefix string) slog.Level {
	switch prefix {
	case "TRACE", "DEBUG":
		return slog.LevelDebug
	case "WARN":
		return slog.LevelWarn
	case "ERR", "ERROR":
		return slog.LevelError
	}
	return slog.LevelInfo
}
