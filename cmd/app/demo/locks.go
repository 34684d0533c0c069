package demo

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

const (
	lockName = "lock-7"
	lockTTL  = 30 * time.Second
	// lockSlack is by how much the time that a lock has left may differ from what it should be.
	lockSlack = time.Second
	// watched is how long the second client tries to get the lock after its machine was killed.
	watched = 3 * time.Second
	// releaseLock is what lock libraries do at the end: the lock is deleted only if it is still theirs.
	releaseLock = `if redis.call("GET", KEYS[1]) == ARGV[1] then return redis.call("DEL", KEYS[1]) else return 0 end`
	// redisKeyspace is what clients of Redis use that name none.
	redisKeyspace = "default"
)

// locker is a client that wants the lock.
type locker struct {
	*redisClient
	token string
}

// lock tries to take the lock, as lock libraries do.
func (l *locker) lock(ctx context.Context) (bool, error) {
	_, err := l.do(ctx, "SET", lockName, l.token, "NX", "PX", strconv.FormatInt(lockTTL.Milliseconds(), 10))
	if errors.Is(err, errNil) {
		return false, nil
	}
	return err == nil, err
}

// locks is the story of a lock whose machine dies.
type locks struct {
	*story
	a, b   locker
	holder *agent // leads the lock's shard
	taken  time.Time
	fence  int64
}

// playLocks kills the machine that has a lock, here and with Redis.
func (s *story) playLocks(ctx context.Context) error {
	l := &locks{story: s}
	defer func() { l.a.close(); l.b.close() }()
	return inOrder(ctx, s.form, s.openUI, l.prepare, l.take, l.crash, l.release, s.playRedis)
}

// prepare finds the node that has the lock, and connects the clients to the two others.
func (l *locks) prepare(ctx context.Context) error {
	first := &redisClient{addr: l.fleet.agents[0].redis}
	defer first.close()
	if err := l.until(ctx, "the first write", func() (bool, error) {
		_, err := first.do(ctx, "SET", "ready", "1")
		return err == nil, err
	}); err != nil {
		return err
	}
	if err := l.until(ctx, "the shards to settle", func() (bool, error) {
		st, err := l.fleet.client.KeyspaceStatus(ctx, redisKeyspace)
		return err == nil && st.Settled == st.Shards && len(st.Nodes) == nodeCount, err
	}); err != nil {
		return err
	}
	at, err := l.fleet.client.LookupKey(ctx, redisKeyspace, lockName)
	if err != nil {
		return err
	}
	var others []string
	for _, a := range l.fleet.agents {
		if a.name == at.Node {
			l.holder = a
			continue
		}
		others = append(others, a.redis)
	}
	if l.holder == nil {
		return fmt.Errorf("no node leads shard %d", at.Shard)
	}
	l.a = locker{&redisClient{addr: others[0]}, "token-a"}
	l.b = locker{&redisClient{addr: others[1]}, "token-b"}
	return nil
}

// take has the first client take the lock, and the second one try.
func (l *locks) take(ctx context.Context) error {
	l.chapter("Acquire a lock through the Redis port, the way lock libraries do")
	got, err := l.a.lock(ctx)
	if err != nil || !got {
		return errors.Join(errors.New("client A could not acquire the lock"), err)
	}
	l.taken = time.Now()
	if l.fence, err = l.a.number(ctx, "PACELINE.FENCE", lockName, l.a.token); err != nil {
		return err
	}
	l.say("A: SET %s %s NX PX %d  → OK, fencing token %d", lockName, l.a.token, lockTTL.Milliseconds(), l.fence)
	if got, err = l.b.lock(ctx); got || err != nil {
		return errors.Join(errors.New("client B was not refused"), err)
	}
	l.say("B: SET %s %s NX PX %d  → refused", lockName, l.b.token, lockTTL.Milliseconds())
	return nil
}

// crash kills the node that has the lock, while the second client tries to get it all the time.
func (l *locks) crash(ctx context.Context) error {
	l.chapter("Kill the node that stores the lock with SIGKILL")
	at := time.Now()
	if err := l.holder.kill(); err != nil {
		return err
	}
	l.say("%s is dead; B tries to acquire the lock every 10 ms", l.holder.name)
	refused, unanswered, first := 0, 0, time.Duration(0)
	for time.Since(at) < watched {
		got, err := l.b.lock(ctx)
		switch {
		case got:
			return fmt.Errorf("the lock has two owners %s after the kill", round(time.Since(at)))
		case err != nil:
			unanswered++
		default:
			if refused++; first == 0 {
				first = time.Since(at)
			}
		}
		if !async.Sleep(ctx, 10*time.Millisecond) {
			return context.Cause(ctx)
		}
	}
	if refused == 0 {
		return errors.New("no node is serving the lock")
	}
	l.say("B was refused %d times, starting %s after the kill; attempts that returned an error: %d", refused, round(first), unanswered)
	fence, err := l.a.number(ctx, "PACELINE.FENCE", lockName, l.a.token)
	if err != nil || fence != l.fence {
		return fmt.Errorf("client A's fencing token changed from %d to %d: %w", l.fence, fence, err)
	}
	left, err := l.a.number(ctx, "PTTL", lockName)
	if err != nil {
		return err
	}
	rest, since := time.Duration(left)*time.Millisecond, time.Since(l.taken)
	if wrong := rest + since - lockTTL; wrong.Abs() > lockSlack {
		return fmt.Errorf("the lock has %s left after %s of %s", rest, since, lockTTL)
	}
	l.say("A still holds the lock with the same fencing token, and %s of its %s TTL left after %s", round(rest), lockTTL, round(since))
	l.fact("SIGKILL to next response   %s; one owner throughout", round(first))
	return nil
}

// release passes the lock on.
func (l *locks) release(ctx context.Context) error {
	l.chapter("The second client acquires the lock once the first releases it")
	if n, err := l.a.number(ctx, "EVAL", releaseLock, "1", lockName, l.a.token); err != nil || n != 1 {
		return errors.Join(errors.New("client A could not release the lock"), err)
	}
	l.say("A: releases the lock with its library's script")
	if got, err := l.b.lock(ctx); err != nil || !got {
		return errors.Join(errors.New("client B could not acquire the lock"), err)
	}
	fence, err := l.b.number(ctx, "PACELINE.FENCE", lockName, l.b.token)
	if err != nil {
		return err
	}
	if fence <= l.fence {
		return fmt.Errorf("fencing token %d is not greater than the previous one, %d", fence, l.fence)
	}
	l.say("B: SET %s %s NX PX %d  → OK, higher fencing token %d", lockName, l.b.token, lockTTL.Milliseconds(), fence)
	l.fact("fencing tokens             %d, then %d: storage can reject a stale owner", l.fence, fence)
	return nil
}
