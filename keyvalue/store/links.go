package store

// linkKind is one of the ways to a node. Each has calls of its own, so that none delays another.
type linkKind int

const (
	// urgentLink is for new entries, and for the copies that writes wait for.
	urgentLink linkKind = iota
	copyLink
	// multiLink is for shards to which every replica takes writes.
	multiLink
	// diskLink takes over the urgent pieces whose values must be read from the disk.
	diskLink
	linkKinds
)

// link returns the way to a node for new entries, or for copies.
func (e *engine) link(node string, streams bool) *link {
	if streams {
		return e.linkFor(node, urgentLink)
	}
	return e.linkFor(node, copyLink)
}

func (e *engine) linkFor(node string, kind linkKind) *link {
	e.mu.Lock()
	defer e.mu.Unlock()
	all, has := e.links[node]
	if !has {
		all = [linkKinds]*link{
			urgentLink: newLink(node, e.exchange), copyLink: newLink(node, e.copyBulk),
			multiLink: newLink(node, e.exchangeMulti), diskLink: newLink(node, e.exchange),
		}
		all[urgentLink].overflow = all[diskLink]
		e.links[node] = all
		for _, l := range all {
			e.wg.Go(func() { l.run(e.ctx) })
		}
	}
	return all[kind]
}
