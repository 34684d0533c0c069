//go:build linux

package volumecopy

import (
	"bytes"
	"context"
	"errors"

	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"
)

// pass applies one listing to the copy, a page at a time: first the names of the page, then the data of its files.
type pass struct {
	receiver *Receiver
	options  PassOptions
	root     *inode
	// disk is a descriptor on the copy's file system. syncfs reports the write errors since it was opened.
	disk int
	// staging, if set, has the regular files with their data, so that nothing is transferred.
	staging *staging
	// tolerate, if set, is told of each attribute that is left out because it cannot be set.
	tolerate func(problem error)

	// stack has the directories on the way to the current entry.
	stack []*directory
	// skipBelow, unless 0, is the depth of a repeated name, whose entries are skipped.
	skipBelow int
	links     hardLinks
	// stale are the regular files of the page whose data may differ.
	stale   []*staleFile
	workers []*worker
	// digest is the sum of the stamps that were listed.
	digest uint64
}

func newPass(r *Receiver, root *inode, options PassOptions) *pass {
	return &pass{receiver: r, options: options, root: root, disk: -1, links: newHardLinks()}
}

func (p *pass) close() {
	for _, d := range p.stack {
		d.node.close()
	}
	p.closeStale()
	if p.disk >= 0 {
		closeFD(p.disk)
	}
}

func (p *pass) run(ctx context.Context) error {
	err := p.receiver.list(ctx, detailFull, func(page []entry) error { return p.applyPage(ctx, page) })
	if err != nil {
		return err
	}
	if err := p.leaveTo(ctx, 0); err != nil {
		return err
	}
	return targetError("", unix.Syncfs(p.disk))
}

func (p *pass) applyPage(ctx context.Context, page []entry) error {
	files := int64(len(page))
	if err := p.receiver.CheckSpace(Space{Bytes: files * blockSize, Inodes: files}); err != nil {
		return err
	}
	p.digest += digestOf(page)

	for k := range page {
		if err := p.apply(ctx, &page[k]); err != nil {
			return err
		}
	}
	if err := p.transfer(ctx); err != nil {
		return err
	}

	p.receiver.cfg.Progress(Progress{Files: files})
	return nil
}

func (p *pass) apply(ctx context.Context, e *entry) error {
	if p.skipBelow > 0 && e.Depth > p.skipBelow {
		return nil
	}
	p.skipBelow = 0

	if e.Depth > len(p.stack) {
		return errMalformed("an entry is in no directory")
	}
	if err := p.leaveTo(ctx, e.Depth); err != nil {
		return err
	}

	e.Owner = p.options.mapOwner(e.Owner)
	if e.Depth == 0 {
		return targetError("", p.enterRoot(e))
	}

	parent := p.stack[len(p.stack)-1]
	path := join(parent.path, string(e.Name))
	if err := e.check(path); err != nil {
		return err
	}

	// A name that is removed and created again while its directory is read can be listed twice.
	if !parent.see(string(e.Name)) {
		p.skipBelow = e.Depth
		return p.noteChange(path)
	}
	return targetError(path, p.place(ctx, parent, path, e))
}

func (o PassOptions) mapOwner(owner Owner) Owner {
	if owner.UID == o.From.UID {
		owner.UID = o.To.UID
	}
	if owner.GID == o.From.GID {
		owner.GID = o.To.GID
	}
	return owner
}

// noteChange tolerates a change of the source, except in the final pass.
func (p *pass) noteChange(path string) error {
	if p.options.Final {
		return errChanged(path)
	}
	return nil
}

func (p *pass) enterRoot(e *entry) error {
	if err := e.check(""); err != nil {
		return err
	}

	node, err := openRoot(p.root.procPath())
	if err != nil {
		return err
	}
	if err := p.enter(node, "", e); err != nil {
		return err
	}

	p.disk, err = node.open(unix.O_RDONLY)
	return err
}

// enter takes over the inode.
func (p *pass) enter(node *inode, path string, e *entry) error {
	want := *e // so that the page can be freed
	d := &directory{node: node, path: path, want: &want, seen: map[xxh3.Uint128]struct{}{}}
	p.stack = append(p.stack, d)
	return d.makeReadable()
}

// leaveTo finishes directories until depth of them are left.
func (p *pass) leaveTo(ctx context.Context, depth int) error {
	for len(p.stack) > depth {
		d := p.stack[len(p.stack)-1]
		if err := p.receiver.removeUnseen(ctx, d); err != nil {
			return targetError(d.path, err)
		}
		if err := p.setAttributes(d.node, d.path, d.want); err != nil {
			return targetError(d.path, err)
		}

		d.node.close()
		p.stack = p.stack[:len(p.stack)-1]
	}
	return nil
}

// place makes a name of the copy what an entry says, except for the data of a regular file.
func (p *pass) place(ctx context.Context, parent *directory, path string, e *entry) error {
	if set := p.links.setOf(e); set != nil {
		p.receiver.cfg.Progress(Progress{Bytes: e.Size})
		return p.link(ctx, parent, path, e, set)
	}

	node, err := p.reuseOrCreate(ctx, parent, e)
	if err != nil {
		return err
	}
	if e.kind() == unix.S_IFDIR {
		return p.enter(node, path, e)
	}

	if err := p.links.add(node, path, e); err != nil {
		node.close()
		return err
	}
	if e.kind() == unix.S_IFREG && p.staging == nil && !p.receiver.isCurrent(&node.stat, e) {
		return p.addStale(node, path, e)
	}
	defer node.close()

	p.receiver.cfg.Progress(Progress{Bytes: e.Size})
	return p.setAttributes(node, path, e)
}

func (p *pass) reuseOrCreate(ctx context.Context, parent *directory, e *entry) (*inode, error) {
	if p.staging != nil && e.kind() == unix.S_IFREG {
		return p.staging.moveTo(parent, e)
	}

	name := string(e.Name)
	old, err := p.keepIf(ctx, parent, name, func(old *inode) bool { return p.canReuse(old, e) })
	if old != nil || err != nil {
		return old, err
	}

	node, err := parent.create(name, e)
	if err != nil {
		return nil, err
	}
	p.receiver.forget(&node.stat)
	return node, nil
}

// keepIf returns the file of a name if it fits, and otherwise leaves the name free.
func (p *pass) keepIf(ctx context.Context, parent *directory, name string, fits func(*inode) bool) (*inode, error) {
	old, err := parent.node.child(name)
	if errors.Is(err, unix.ENOENT) {
		return nil, nil
	}
	if err != nil || fits(old) {
		return old, err
	}

	old.close()
	return nil, p.receiver.remove(ctx, parent, name)
}

func (p *pass) canReuse(old *inode, e *entry) bool {
	if old.kind() != e.kind() || p.links.isClaimed(old) {
		return false
	}
	if old.kind() != unix.S_IFLNK {
		return true
	}

	target, err := old.readLink()
	return err == nil && bytes.Equal(target, e.Target)
}
