package node

import (
	"context"
	"fmt"
	"net"

	"github.com/pacelinehq/paceline/cmd/node/config"
)

// listenAdded opens the addresses of the added servers.
func (n *Node) listenAdded() error {
	n.added = map[*config.AddedServer]net.Listener{}
	for _, a := range n.cfg.Added {
		if a.Addr == config.Off {
			continue
		}
		l, err := n.env.Sockets.Listen(a.Flag, a.Addr, func() (net.Listener, error) { return net.Listen("tcp", a.Addr) })
		if err != nil {
			return config.ListenError(a.Use+" address", a.Flag, a.Addr, err)
		}
		n.added[a] = l
		a.Addr = l.Addr().String()
	}
	return nil
}

// startAdded runs the added servers until ctx ends.
func (n *Node) startAdded(ctx context.Context) {
	for a, l := range n.added {
		n.wg.Go(func() {
			if err := a.Serve(ctx, l, n.cluster, n.reg, n.log); err != nil {
				n.fail(fmt.Errorf("the %s stopped: %w", a.Use, err))
			}
		})
	}
}
