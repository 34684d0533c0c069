//go:build linux

package volumecopy

import (
	"context"
	"time"

	"github.com/zeebo/xxh3"
)

// update reads a regular file, and writes what differs from the stream's copy of it.
type update struct {
	round    *round
	file     *savedFile
	fd       int
	size     int64
	isSparse bool

	// old has the file's earlier pieces that are not yet passed, and pieces the present ones.
	old, pieces []piece
	isSelected  bool
	// reading is the time that was spent on the file, without that on the output.
	reading time.Duration
}

func (u *update) run(ctx context.Context) error {
	if u.size != u.file.size {
		if err := u.selectFile(); err != nil {
			return err
		}
	}

	u.round.pieces -= len(u.file.pieces)
	for offset := int64(0); offset < u.size; {
		var err error
		offset, err = u.readExtent(ctx, offset)
		if err != nil {
			return err
		}
	}

	u.file.size = u.size
	u.file.pieces = u.pieces
	return nil
}

func (u *update) selectFile() error {
	if u.isSelected {
		return nil
	}

	u.isSelected = true
	return u.round.emit(&record{kind: recordFile, index: u.file.index, length: u.size})
}

func (u *update) emit(r *record) error {
	if err := u.selectFile(); err != nil {
		return err
	}
	return u.round.emit(r)
}

// readExtent handles one hole, or data up to the next, and returns where that ends.
func (u *update) readExtent(ctx context.Context, offset int64) (end int64, err error) {
	end, isHole, err := nextExtent(u.fd, offset, u.size, u.size, u.isSparse)
	switch {
	case err != nil:
		return 0, err
	case isHole && offset >= u.file.size: // the stream has no data there
		return end, nil
	case isHole:
		return end, u.emit(&record{kind: recordHole, offset: offset, length: end - offset})
	}

	for offset < end {
		if ctx.Err() != nil {
			return 0, foreignError{context.Cause(ctx)}
		}

		length := min(pieceSize-offset%pieceSize, end-offset)
		if err := u.readPiece(offset, length); err != nil {
			return 0, err
		}
		offset += length
	}
	return end, nil
}

func (u *update) readPiece(offset, length int64) error {
	began := time.Now()
	data, err := readBlocks(u.fd, u.round.buffer, offset, length)
	if err != nil {
		return err
	}
	p := piece{offset: offset, hash: xxh3.Hash128Seed(data, u.round.seed)}
	u.reading += time.Since(began)
	u.round.cost += length / readsPerWrite

	if u.round.pieces < maxPieces {
		u.round.pieces++
		u.pieces = append(u.pieces, p)
	}

	for len(u.old) > 0 && u.old[0].offset < offset {
		u.old = u.old[1:]
	}
	if len(u.old) > 0 && u.old[0] == p {
		u.round.progress(Progress{})
		return nil
	}

	u.round.cost += length
	u.round.progress(Progress{CopiedBytes: length})
	return u.emit(&record{kind: recordData, offset: offset, payload: data})
}
