package peer

import "sync"

// fence keeps a request that was given up on a lane's old stream from being carried out after those on its new one. Such a request
// may be on its way, or wait in a handler, while later ones take the detour.
type fence struct {
	mu          sync.Mutex
	incarnation uint64
	seq         uint64
	end         func() // of the newest stream, while that is open
}

// pass reports whether a stream is the newest of its process, and if so ends the one before. end has to cancel the context
// of the stream's handlers before it returns.
func (f *fence) pass(from Hello, end func()) bool {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.end != nil && f.incarnation == from.Inc {
		if from.Seq <= f.seq {
			return false
		}
		f.end()
	}

	f.incarnation, f.seq, f.end = from.Inc, from.Seq, end
	return true
}

// leave notes that a stream has ended.
func (f *fence) leave(from Hello) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.incarnation == from.Inc && f.seq == from.Seq {
		f.end = nil
	}
}
