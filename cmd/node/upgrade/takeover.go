package upgrade

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/socket"
)

// probation is how long a successor serves beside its predecessor before it says that it is ready. That
// covers its agent's first pass and its first requests, and lets the old proxies report.
const probation = time.Second

// storePatience is how long it waits for its store to open or fail. Both processes serve meanwhile.
const storePatience = 15 * time.Second

// Predecessor is the process that this one takes over from.
type Predecessor struct {
	channel channel
	// start is its message that has let this process begin.
	start message
	// committed is closed when it will not return.
	committed chan struct{}
}

// Inherit returns the predecessor of this process and the arguments without its mark; nil and all of them if there is none.
// It must be called before any child is started.
func Inherit(args []string) (*Predecessor, []string) {
	if len(args) == 0 || args[len(args)-1] != takeOverFlag {
		return nil, args
	}
	c, err := inheritChannel()
	if err != nil { // typed by hand
		return nil, args
	}
	return &Predecessor{channel: c, committed: make(chan struct{})}, args[:len(args)-1]
}

// Write passes an error message on to the predecessor, if that still listens.
func (p *Predecessor) Write(text []byte) (int, error) {
	_ = p.channel.send(message{Kind: kindOutput, Text: string(text[:min(len(text), maxOutput)])}, nil)
	return len(text), nil
}

// AwaitTurn returns when this process may touch the data directory: at once, or when the predecessor has given it up.
func (p *Process) AwaitTurn() error {
	if p.predecessor == nil {
		return nil
	}
	if err := p.readSettings(p.cfg); err != nil {
		return err
	}
	if err := p.checkRecordedLevel(); err != nil {
		return err
	}

	c := p.predecessor.channel
	if err := c.send(message{Kind: kindHello, Version: p.cfg.Version, Level: fsm.NewestLevel, Settings: p.settings, KeysAddr: p.keysAddr}, nil); err != nil {
		return err
	}

	sockets := map[string]*os.File{}
	for {
		m, file, err := c.receive()
		switch {
		case err != nil:
			return fmt.Errorf("the upgrade was called off: %w", err)
		case m.Kind == kindSocket && file != nil:
			sockets[m.Text] = file
		case m.Kind == kindStart:
			p.sockets, p.predecessor.start = socket.NewSet(sockets), m
			go p.awaitCommit()
			return nil
		}
	}
}

// awaitCommit ends this process as a crash would if the predecessor goes first: then it is either about
// to return, or dead, and systemd starts a third process.
func (p *Process) awaitCommit() {
	for {
		m, _, err := p.predecessor.channel.receive()
		if err != nil {
			p.log.Error("the upgrade was called off; exiting", "err", err)
			os.Exit(1)
		}
		if m.Kind == kindCommit {
			close(p.predecessor.committed)
			return
		}
	}
}

// takeOver starts the node on the predecessor's sockets. After an error the process must exit at once.
func (p *Process) takeOver(ctx context.Context, cfg config.Config, env node.Environment) error {
	start := p.predecessor.start
	env.Takeover = &node.Takeover{Level: start.Level, Force: start.Force, MovesKeysPort: start.KeysAddr != p.keysAddr}
	p.isBusy.Store(true)
	p.old.expect(startTimeout)

	n, err := node.New(cfg, env)
	if err != nil {
		return err
	}
	if err := n.Start(ctx); err != nil {
		return err
	}
	p.node.Store(n)
	if err := p.listen(); err != nil {
		return err
	}
	p.old.expect(probation)

	opening, cancel := context.WithTimeout(ctx, storePatience)
	defer cancel()
	if err := n.AwaitStore(opening); err != nil {
		return fmt.Errorf("its store does not open: %w", err)
	}

	select {
	case err := <-n.Failed():
		return errors.Join(errors.New("the node has stopped"), err)
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(probation):
	}

	c := p.predecessor.channel
	if err := c.send(message{Kind: kindReady}, nil); err != nil {
		return err
	}
	<-p.predecessor.committed
	n.CompleteTakeover(ctx)
	p.reloadAgain()
	p.isBusy.Store(false)
	_ = c.send(message{Kind: kindDone}, nil) // the node is this process's, whatever has become of the other
	c.close()
	return nil
}
