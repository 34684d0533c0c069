package store

import (
	"fmt"

	"github.com/pacelinehq/paceline/internal/shared/optional"
)

// valueLog implements [logged.Log]. A value has its spot from its note on, so the writer may be the only one to have it.
type valueLog struct{ w *writer }

func (l valueLog) ReadAt(record uint64, offset int, b []byte) error {
	if l.w.readUnwritten(record, offset, b) {
		return nil
	}
	if log, is := l.w.log.(optional.PartLog); is {
		return log.ReadPart(record, offset, b)
	}

	whole, err := l.w.log.Read(record)
	if err != nil {
		return err
	}
	if offset+len(b) > len(whole) {
		return fmt.Errorf("record %d has only %d bytes", record, len(whole))
	}
	copy(b, whole[offset:])
	return nil
}

func (l valueLog) ReadCached(record uint64, offset int, b []byte) bool {
	if l.w.readUnwritten(record, offset, b) {
		return true
	}

	log, is := l.w.log.(optional.PartLog)
	return is && log.ReadCachedPart(record, offset, b)
}

func (l valueLog) First() uint64 {
	first, _ := l.w.log.Bounds()
	return first
}
