package entries

import (
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

// A paused key serves requests, and gets no scheduled work. Its pause is apart from its head, so it outlasts a deletion:
//
//	h{KEY}    nothing
//
// Its tasks, results and closing turns stay in their positions, and resuming has them searched again. Its alarm is tried again
// at intervals, and so are its messages, because a key does not know who has some for it.

const (
	// maxPauseCheck bounds the interval of messages, which grows with their age.
	maxPauseCheck = 10 * time.Second
	// receiverIsPaused is the LastError of a pair whose last delivery has found a pause.
	receiverIsPaused = "the receiver is paused"
)

// PauseName returns the name of the entry that pauses a key.
func PauseName(key string) string { return PausePrefix(key) + "}" }

// PausePrefix returns what the names of the pauses begin with whose keys have a prefix.
func PausePrefix(prefix string) string { return pauseKind + "{" + escape(prefix) }

// PausedKey is the inverse of [PauseName].
func PausedKey(name string) (string, error) {
	key, isName := keyIn(name)
	if !isName {
		return "", errDamaged()
	}
	return key, nil
}

// CountPauses counts a shard's paused keys.
func CountPauses(shard Countable) int { return shard.Count(pauseKind+"{", pauseKind+"|") }

func (k *key) pauseName() string { return pauseKind + tagOf(k.name) }

func (k *key) isPaused() bool { return k.isPausedIn(k.shard) }

func (k *key) isPausedIn(shard interface{ Get(string) (string, bool) }) bool {
	_, exists := shard.Get(k.pauseName())
	return exists
}

func (r *repair) pause() error {
	r.k.shard.Put(r.k.pauseName(), "")
	r.k.result.IsUpkeep = true
	return nil
}

func (r *repair) resume() error {
	if r.k.isPaused() {
		r.k.shard.Delete(r.k.pauseName())
		for _, first := range []Position{FirstTask, FirstResult, FirstClosing} {
			r.k.result.schedule(first)
		}
	}
	r.k.result.IsUpkeep = true
	return nil
}

// checkPause refuses the turn of a paused key, unless a client causes it. So a pause holds every kind of scheduled work.
func (t *Turn) checkPause(k *key) error {
	if t.Cause == nil || t.isClients() || !k.isPaused() {
		return nil
	}
	return fsm.Errorf(durablekeys.Paused, "", "", "the key is paused")
}

// postponeAlarm moves the due alarm of a paused key to its next check, and responds without it. In its place it would count as late.
func (k *key) postponeAlarm() error {
	k.head.alarm.nextTry = roundUp(k.now.Add(durablekeys.PauseCheck))
	k.result.IsUpkeep = true
	err := k.save()
	k.head.alarm = alarm{}
	return err
}

// notePause records that the pair's receiver is paused, and returns when to try again.
func (p *pair) notePause() (retryIn time.Duration) {
	p.Failures, p.LastError = 0, receiverIsPaused

	age := p.k.now.Sub(p.first.time())
	return min(max(age/10, durablekeys.PauseCheck), maxPauseCheck)
}

// wasPaused reports whether the pair's last delivery has found its receiver paused.
func (p *pair) wasPaused() bool { return p.Failures == 0 && p.LastError == receiverIsPaused }

// awaitsRetry reports whether the pair's next try follows from its last delivery, and not from its first message.
func (p *pair) awaitsRetry() bool { return p.Failures > 0 || p.wasPaused() }
