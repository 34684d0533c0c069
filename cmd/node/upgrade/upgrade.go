package upgrade

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"strconv"
	"syscall"
	"time"

	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/text/format"
)

const (
	// startTimeout bounds each step of a successor. The leader waits a minute for a node that is being upgraded.
	startTimeout = 40 * time.Second
	// yieldTimeout bounds the end of the node's work. Its steps have shorter deadlines, unless a disk hangs.
	yieldTimeout = time.Minute
	// writersTimeout bounds the wait for the last file that is open for writing.
	writersTimeout = 10 * time.Second
	// returnPatience is how long the node waits for a leader when it returns after a failure, and
	// returnTimeout how long the process keeps trying that.
	returnPatience = 10 * time.Second
	returnTimeout  = 5 * time.Minute
	// stopRace is how long a signal to this process may still be meant for the service: systemd ignores MAINPID while it stops.
	stopRace = 500 * time.Millisecond
)

var returnBackoff = async.Backoff{First: 100 * time.Millisecond, Max: 5 * time.Second}

// Upgrade handles a call. If the process has no node afterwards, it returns when its last connection has ended, and
// reports that: the process must then exit, and must not stop the node.
func (p *Process) Upgrade(ctx context.Context, c *Call) (hasEnded bool, err error) {
	next, version, err := p.prepare(ctx, c)
	if next == nil {
		if err != nil {
			p.log.Warn("not upgraded; the node goes on in this process", "binary", p.path, "err", err)
		}
		p.isBusy.Store(false)
		c.finish(&Result{Node: p.settings.Name, Binary: p.path, Version: p.cfg.Version, PID: os.Getpid()}, err)
		return false, nil
	}

	p.log.Info("upgrading in place", "binary", p.path, "version", version, "pid", next.process.Pid)
	c.step("handing the node over")
	if err := p.yield(); err != nil {
		next.kill()
		c.finish(nil, err)
		return true, err
	}
	old := p.retire(ctx, p.Node(), c.Drain)

	if err := p.handOver(ctx, next, c.Force); err != nil {
		next.kill()
		return p.comeBack(ctx, c, old, p.explain(err))
	}

	result := &Result{
		Node: p.settings.Name, Upgraded: true, Binary: p.path, Version: version, PID: next.process.Pid,
		PreviousVersion: p.cfg.Version, PreviousPID: os.Getpid(),
	}
	err = p.commit(ctx, next, old)
	result.Connections = p.ownConnections()
	c.finish(result, err)
	p.closeControl()

	p.log.Info("another process is the node now; keeping the open connections", "pid", result.PID, "connections", result.Connections, "for", c.Drain)
	p.linger()
	return true, err
}

// prepare starts a successor, and returns when the node may yield to it. It returns none if the upgrade is refused, or not needed.
func (p *Process) prepare(ctx context.Context, c *Call) (_ *successor, version string, err error) {
	if p.runsInstalled() {
		return nil, "", p.checkVersion(c.Request, p.cfg.Version)
	}
	if err := p.checkProcess(c.Request); err != nil {
		return nil, "", err
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.ctx, cancel)()

	c.step("checking " + p.path)
	next, err := startSuccessor(p.path)
	if err != nil {
		return nil, "", p.explain(err)
	}
	release := p.Node().HoldRuns()
	defer func() {
		if err != nil {
			release()
			p.sockets.Release()
			next.kill()
		}
	}()

	hello, err := next.await(ctx, kindHello, startTimeout)
	if err != nil {
		return nil, "", p.explain(err)
	}
	if err := p.checkSuccessor(c.Request, hello); err != nil {
		return nil, "", err
	}
	if err := p.awaitMoment(ctx, c); err != nil {
		return nil, "", err
	}
	newest := p.newestState(ctx) // it may have changed during the wait
	if err := cmp.Or(ctx.Err(), p.checkState(newest, hello)); err != nil {
		return nil, "", err
	}
	if _, err := p.sockets.Hold(); err != nil {
		return nil, "", err
	}
	c.movesKeysPort = hello.KeysAddr != p.keysAddr
	return next, hello.Version, nil
}

// explain returns the error of an upgrade that has not come about.
func (p *Process) explain(cause error) *fsm.Error {
	if _, isOfBinary := errors.AsType[startError](cause); !isOfBinary {
		return fsm.Errorf(fsm.Internal, "node", p.settings.Name, "was not upgraded: %v", cause).WithHint("see its log; try again, or %s", hintRestart)
	}
	return fsm.Errorf(fsm.Internal, "node", p.settings.Name, "was not upgraded, because %s cannot start: %v", p.path, cause).
		WithHint("version %s keeps running; repair the binary or the configuration soon, because a restart would use them too", p.cfg.Version)
}

// yield has the node give up its data directory. After an error nobody may use that while this process lives.
func (p *Process) yield() error {
	p.hasYielded.Store(true)
	done := make(chan error, 1)
	go func() { done <- p.Node().Yield(p.relay, keysRelay{p}) }()

	select {
	case err := <-done:
		if err != nil {
			p.log.Warn("the node did not shut down gracefully", "err", err)
		}
	case <-time.After(yieldTimeout):
		return fmt.Errorf("the node has not finished its work within %s, and exits; is its disk stalled?", format.Duration(yieldTimeout))
	}

	debug.FreeOSMemory() // the keys of its store, which the successor is about to load
	return nil
}

// handOver gives the sockets and the data directory to the successor, and makes it the service's main process when it serves.
func (p *Process) handOver(ctx context.Context, next *successor, force bool) error {
	if err := p.awaitWriters(ctx); err != nil {
		return err
	}
	sockets, err := p.sockets.Hold() // with the ports that the proxy has opened meanwhile
	if err != nil {
		return err
	}

	for name, file := range sockets {
		if err := next.channel.send(message{Kind: kindSocket, Text: name}, file); err != nil {
			return err
		}
	}
	if err := next.channel.send(message{Kind: kindStart, Level: fsm.NewestLevel, Force: force, KeysAddr: p.keysAddr}, nil); err != nil {
		return err
	}

	if _, err := next.await(ctx, kindReady, startTimeout); err != nil {
		return err
	}
	return notify("MAINPID=" + strconv.Itoa(next.process.Pid))
}

// awaitWriters checks that the node has left no writer behind, such as the handler of a request that was cut off.
func (p *Process) awaitWriters(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, writersTimeout)
	defer cancel()

	for {
		file, err := writtenFile(p.settings.DataDir)
		if err != nil || file == "" {
			return err
		}
		if !async.Sleep(ctx, pollEvery) {
			return fmt.Errorf("the old process still writes to %s", file)
		}
	}
}

// commit leaves the node to the successor for good.
func (p *Process) commit(ctx context.Context, next *successor, old *retiree) error {
	defer next.release()
	p.last.Store(old)

	err := next.channel.send(message{Kind: kindCommit}, nil)
	if err == nil {
		_, err = next.await(context.Background(), kindDone, startTimeout)
	}
	p.sockets.Release()
	close(old.replaced)

	if !async.Sleep(ctx, stopRace) {
		_ = next.process.Signal(syscall.SIGTERM) // fails only if it has ended
		return errors.Join(err, errors.New("the node was stopped during its upgrade"))
	}
	if err != nil {
		return fmt.Errorf("the new process has failed after it had taken over: %w", err)
	}
	return nil
}

// linger returns when the retired proxies have ended. It reaps the instances that this process has started, as they exit.
func (p *Process) linger() {
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		p.retirees.Wait()
		cancel()
	}()

	for async.Sleep(ctx, time.Second) {
		reapChildren()
	}
}

// comeBack starts a node in this process again, after its successor has failed.
func (p *Process) comeBack(ctx context.Context, c *Call, old *retiree, failure *fsm.Error) (hasEnded bool, err error) {
	p.log.Error("the upgrade has failed; starting the node again in this process", "err", failure.Message)
	c.step("the new process has failed; returning to version " + p.cfg.Version)
	if err := p.listen(); err != nil {
		p.log.Warn("cannot open the control socket again", "err", err)
	}

	n, err := p.startAgain(ctx, c, old, failure)
	if err != nil {
		c.finish(nil, failure)
		p.sockets.Release()
		p.isClosing.Store(true)
		old.end()
		p.retirees.Wait()
		if ctx.Err() != nil {
			return true, nil
		}
		return true, err
	}

	p.node.Store(n)
	p.hasYielded.Store(false)
	n.CompleteTakeover(ctx)
	p.reloadAgain()
	close(old.replaced)
	p.isBusy.Store(false)
	c.finish(nil, failure)
	return false, nil
}

// startAgain keeps trying while the old proxy serves. When that takes long, it turns load balancers away and tells the command.
func (p *Process) startAgain(ctx context.Context, c *Call, old *retiree, failure *fsm.Error) (*node.Node, error) {
	began := time.Now()
	for pause := returnBackoff.First; ctx.Err() == nil; pause = returnBackoff.Next(pause) {
		n, err := old.node.Successor(node.Takeover{Level: fsm.NewestLevel, Patience: returnPatience, Force: true, MovesKeysPort: c.movesKeysPort})
		if err == nil {
			err = n.Start(ctx)
		}
		if err == nil || time.Since(began) > returnTimeout {
			return n, err
		}

		p.log.Error("cannot start the node again; will retry", "err", err)
		if pause == returnBackoff.Max {
			old.node.Proxy().NotReady()
			c.finish(nil, failure.WithHint("the old version cannot start either: %v; its proxy serves while it keeps trying, for %s", err, format.Duration(returnTimeout)))
		}
		async.Sleep(ctx, pause)
	}
	return nil, ctx.Err()
}
