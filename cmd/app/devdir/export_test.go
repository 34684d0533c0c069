package devdir

// Kill releases the lock and leaves everything else, as SIGKILL does.
func (d *Dir) Kill() error { return d.marker.Close() }
