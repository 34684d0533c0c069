package proxy

import (
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/ownership/shardtrial"
)

// A question counts as a request of the asked group. Trials and watches also count questions in a meter of their own, or a
// version that serves its clients well could hide that it fails every asker (ADR 123).

// openQuestions creates that meter if the old version of a comparison handles questions. m.mu is held.
func (m *meter) openQuestions(s *fsm.State, old fsm.Release, now time.Duration) {
	t, err := s.TemplateAt(old.Template, old.Version)
	if m.questions != nil || err != nil || !slices.Contains(t.Handles, fsm.HandlesQuestions) {
		return
	}

	m.questions = shardtrial.NewMeter(now)
	m.questions.Miss() // only the clients' requests decide a revocation
}

// readQuestions returns the counts of the questions, or nil. c.mu is held.
func (c *comparedVersions) readQuestions(now time.Duration) *shardtrial.Reading {
	if c.questions == nil {
		return nil
	}
	return c.questions.Read(now, c.atNewOwners(func(i *instance) int { return int(i.questions.Load()) }))
}

// recordQuestion counts the attempt of a question at x.up.
func (x *exchange) recordQuestion(a keyAttempt, took time.Duration) {
	if a.status != 0 { // no other proxy counts it for the group, as a client's does for a request
		x.t.stats.count(a.status, took)
	}

	switch {
	case a.status != 0 && a.status < http.StatusInternalServerError:
		x.countQuestion(func(m *shardtrial.Meter, a shardtrial.Attempt) { m.Serve(a) })
	case a.isOwnersFailure() && !x.claim.IsShed() && !x.isOwnersNodeFailing():
		x.countQuestion((*shardtrial.Meter).Fail)
	}
}

// recordRefusedQuestion counts a question against its key's owner, if it was not sent because that does not handle it.
func (x *exchange) recordRefusedQuestion() {
	if errors.Is(x.shard.err, errUnhandled) || errors.Is(x.shard.err, errOtherProtocol) {
		x.up, x.attemptAt = x.t.all[x.t.shards.Shards[x.shard.tenure.shard].Owner], x.now()
		x.countQuestion((*shardtrial.Meter).Fail)
	}
}

func (x *exchange) countQuestion(count func(*shardtrial.Meter, shardtrial.Attempt)) {
	a, isCounted := x.trialAttempt(x.attemptAt)
	if !isCounted {
		return
	}

	c := x.t.compared
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.questions != nil {
		count(c.questions, a)
	}
}
