package store

// valueLog implements [logged.Log]. A value has its spot from its note on, so the writer may be the only one to have it.
type valueLog struct{ w *writer }

func (l valueLog) ReadAt(record uint64, offset int, b []byte) error {
	if l.w.readUnwritten(record, offset, b) {
		return nil
	}
	return l.w.log.ReadPart(record, offset, b)
}

func (l valueLog) ReadCached(record uint64, offset int, b []byte) bool {
	return l.w.readUnwritten(record, offset, b) || l.w.log.ReadCachedPart(record, offset, b)
}

func (l valueLog) First() uint64 {
	first, _ := l.w.log.Bounds()
	return first
}
