package node

import (
	"context"
	"fmt"
	"net"

	"github.com/pacelinehq/paceline/cmd/node/config"
)

// listenAdded opens the addresses of the added servers.
func (n *Node) listenAdded() error {
	listeners := map[*config.AddedServer]net.Listener{}
	start := func(ctx context.Context) {
		for a, l := range listeners {
			n.loops.running.Go(func() {
				if err := a.Serve(ctx, l, n.cluster, n.reg, n.log); err != nil {
					n.failed.report(fmt.Errorf("the %s stopped: %w", a.Use, err))
				}
			})
		}
	}
	closeAll := func(context.Context) {
		for _, l := range listeners {
			_ = l.Close()
		}
	}
	n.components.add(component{name: "added servers", on: hooks{serve: start, release: closeAll}})

	for _, a := range n.cfg.Added {
		if a.Addr == config.Off {
			continue
		}
		l, err := n.env.Sockets.Listen(a.Flag, a.Addr, func() (net.Listener, error) { return net.Listen("tcp", a.Addr) })
		if err != nil {
			return config.ListenError(a.Use+" address", a.Flag, a.Addr, err)
		}
		listeners[a] = l
		a.Addr = l.Addr().String()
	}
	return nil
}
