package cluster

import (
	"context"
	"errors"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// asError reports whether err contains an [fsm.Error], and sets e to it.
func asError(err error, e **fsm.Error) bool { return errors.As(err, e) }

// Stop shuts the node down gracefully: it hands leadership over, finishes the
// writes that it has accepted, and tells the other nodes. The node stays a
// member. The context limits the graceful part.
func (c *Cluster) Stop(ctx context.Context) error {
	if c.running.Load() && c.enter() {
		if c.actsAsLeader() && len(c.voters()) > 1 {
			if err := c.transferHere(ctx, ""); err != nil {
				c.log.Warn("leadership could not be handed over", "error", err)
			}
		}
		c.linger(ctx)
		c.sayBye(ctx)
		c.shutDown(true)
	}
	c.Kill()
	return nil
}

// enter reports whether the caller may shut the node down. It returns true once.
func (c *Cluster) enter() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.phase != phaseRunning {
		return false
	}
	c.phase = phaseStopped
	return true
}

// linger keeps the node running until the writes that it has accepted are
// answered, and for at least a moment, because other nodes may still send some.
func (c *Cluster) linger(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, stopPatience)
	defer cancel()
	quiet := time.Now().Add(stopLinger)
	for async.Sleep(ctx, stopLinger/10) {
		if c.prop.idle() && time.Now().After(quiet) {
			return
		}
	}
}

// Kill ends the node at once, like the death of its process.
func (c *Cluster) Kill() {
	if c.enter() {
		c.shutDown(false)
		return
	}
	c.mu.Lock()
	never := c.phase == phaseNew
	if never {
		c.phase = phaseStopped
	}
	c.mu.Unlock()
	if never {
		c.cancel()
		close(c.stopped)
	}
	<-c.stopped
}

// shutDown ends all parts of the node. With leave it first says goodbye by
// gossip.
func (c *Cluster) shutDown(leave bool) {
	if leave {
		c.prop.close()
	} else {
		c.cancel() // first, so that the leader's tasks do not log errors about the closed parts
	}
	c.port.Close()
	c.prop.close()
	if c.running.Load() {
		if err := c.raft.Shutdown().Error(); err != nil {
			c.log.Warn("stopping raft failed", "error", err)
		}
	} else if c.trans != nil {
		closeQuietly(c.trans)
	}
	c.cancel()
	if c.gossip != nil {
		c.gossip.stop(leave)
	}
	close(c.raftDown)
	c.raftWG.Wait()
	c.wg.Wait()
	if c.stores.Close != nil {
		if err := c.stores.Close(); err != nil {
			c.log.Warn("closing the log failed", "error", err)
		}
	}
	close(c.stopped)
}

// fail stops the node because of an error after which it must not continue.
func (c *Cluster) fail(err error) {
	c.mu.Lock()
	if c.failure == nil {
		c.failure = err
	}
	c.problem = err.Error()
	c.mu.Unlock()
	if errors.Is(err, ErrRestart) {
		c.log.Warn("this node starts again in the same process", "reason", err)
	} else {
		c.log.Error("this node stops", "error", err)
	}
	go c.Kill() // ends the goroutines of c, this one's caller among them
}

// Done is closed when the node has stopped.
func (c *Cluster) Done() <-chan struct{} { return c.stopped }

// Err returns why the node stopped by itself, or nil.
func (c *Cluster) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.failure
}

// Left reports whether the node is no longer a member: it has left, or was
// removed.
func (c *Cluster) Left() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.id.Left
}
