package silence

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/internal/witness"
)

// Seen is what one node knows of an owner. Its durations are ages, and 0 means never. Nodes of different releases exchange
// it, so its JSON names never change.
type Seen struct {
	// Tried is the start of the last attempt.
	Tried time.Duration `json:"t,omitempty"`
	// Responded is the last response of any status, and Served the last one that was no server error.
	Responded time.Duration `json:"r,omitempty"`
	Served    time.Duration `json:"s,omitempty"`
	// Called is the owner's last call to its storage or to another key.
	Called time.Duration `json:"c,omitempty"`

	// Keys has the start of the last attempt that has timed out, for up to two keys. It omits attempts during which the
	// owner has responded to another.
	Keys []witness.Sighting `json:"k,omitempty"`
	// Silent is the start of the first of those attempts since a response, and TimedOut the end of the last.
	Silent   time.Duration `json:"f,omitempty"`
	TimedOut time.Duration `json:"l,omitempty"`

	// HasAlarm is set while an alarm waits for its response. LostAlarm is the start of the last one that has timed out.
	HasAlarm  bool          `json:"a,omitempty"`
	LostAlarm time.Duration `json:"x,omitempty"`
}

// Log is one proxy's record of its attempts at an owner. Its times are the positive readings of a clock that never goes
// back. The zero value is ready, and its methods may be called concurrently.
type Log struct {
	tried, responded, served atomic.Int64
	alarms                   atomic.Int32

	mu                          sync.Mutex
	keys                        [2]lostKey // the newer one first
	silent, timedOut, lostAlarm time.Duration
}

type lostKey struct {
	key   witness.Client
	began time.Duration
}

// NoteAttempt records the start of an attempt.
func (l *Log) NoteAttempt(now time.Duration) { l.tried.Store(int64(now)) }

// NoteResponse records a response.
func (l *Log) NoteResponse(isServerError bool, now time.Duration) {
	l.responded.Store(int64(now))
	if !isServerError {
		l.served.Store(int64(now))
	}
}

// NoteTimeout records that an attempt for a key has got no response in its time.
func (l *Log) NoteTimeout(key witness.Client, began, now time.Duration) {
	responded := time.Duration(l.responded.Load())
	if began < responded {
		return
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	isNewSilence := l.silent == 0 || l.silent < responded || began-l.timedOut > lasts
	if isNewSilence || began < l.silent {
		l.silent = began
	}
	l.timedOut = now

	if l.keys[0].key != key {
		l.keys[0], l.keys[1] = lostKey{key: key}, l.keys[0]
	}
	l.keys[0].began = max(l.keys[0].began, began)
}

// BeginAlarm records that an alarm has reached the owner.
func (l *Log) BeginAlarm() { l.alarms.Add(1) }

// EndAlarm records that such an alarm waits no longer.
func (l *Log) EndAlarm(began time.Duration, hasTimedOut bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.alarms.Add(-1)
	if hasTimedOut {
		l.lostAlarm = max(l.lostAlarm, began)
	}
}

// Read returns the record.
func (l *Log) Read(now time.Duration) Seen {
	age := func(at time.Duration) time.Duration {
		if at == 0 {
			return 0
		}
		return max(now-at, 1)
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	s := Seen{
		HasAlarm: l.alarms.Load() > 0, LostAlarm: age(l.lostAlarm), Silent: age(l.silent), TimedOut: age(l.timedOut),
		Tried: age(time.Duration(l.tried.Load())), Responded: age(time.Duration(l.responded.Load())), Served: age(time.Duration(l.served.Load())),
	}
	for _, k := range l.keys {
		if k.key != witness.Nobody {
			s.Keys = append(s.Keys, witness.Sighting{Client: k.key, Age: age(k.began)})
		}
	}
	return s
}
