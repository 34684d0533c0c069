package kvfile

// LimitKeys lowers [MaxKeys] for a reader.
func (r *Reader) LimitKeys(limit int) { r.seen.limit = limit }
