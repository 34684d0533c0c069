package node

import "github.com/pacelinehq/paceline/durablekeys"

// eraser removes deleted values of durable keys from the nodes' files; nil for a node without a store.
func (n *Node) eraser() durablekeys.Eraser {
	if n.store == nil {
		return nil
	}
	return n.store.Eraser()
}

func (n *Node) erasureBacklog() durablekeys.ErasureBacklog {
	if n.store == nil {
		return durablekeys.ErasureBacklog{}
	}
	return n.store.Eraser().Backlog()
}

// setAsidePaths implements [store.Config.SetAsidePaths].
func (n *Node) setAsidePaths() []string {
	paths := n.storeDir().SetAsideCopies()
	if n.setAside.HasFiles() {
		paths = append(paths, n.setAside.Path())
	}
	return paths
}
