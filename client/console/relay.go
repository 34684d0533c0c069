package console

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// Relay passes messages between a client and the node that runs its command, until the client has the last one,
// either is gone, or ctx ends. It closes both connections; the node first, which kills a command that still runs.
func Relay(ctx context.Context, client, node *Conn) {
	defer client.Close()
	defer client.closeAfter(ctx)()
	defer context.AfterFunc(ctx, node.Close)()

	var wg sync.WaitGroup
	wg.Go(func() {
		forwardInput(client, node)
		node.Close()
		client.Close()
	})

	err := forwardOutput(node, client)
	node.Close()
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}

	defer time.AfterFunc(stallTimeout, client.Close).Stop()
	if err != nil {
		_ = client.WriteJSON(KindFailure, failureOf(err))
	}
	wg.Wait()
}

// forwardInput returns when the client has hung up. That the node is gone is for forwardOutput to report.
func forwardInput(client, node *Conn) {
	for {
		kind, payload, err := client.Read()
		if err != nil {
			return
		}
		_ = node.Write(kind, payload)
	}
}

// forwardOutput returns nil after the last message.
func forwardOutput(node, client *Conn) error {
	for {
		kind, payload, err := node.Read()
		if err != nil {
			return fmt.Errorf("the instance's node stopped responding: %w", err)
		}
		if err := client.Write(kind, payload); err != nil {
			return err
		}
		if kind == KindExit || kind == KindFailure {
			return nil
		}
	}
}
