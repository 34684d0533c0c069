package rounds

import "time"

const (
	// A handler that never replies within quickReply is waiting for something, and rounds would only leave its workers idle.
	// The shortest time shows that, because a busy machine prolongs all others.
	quickReply = time.Millisecond
	// quickMemory is for how many replies a quick one counts.
	quickMemory = 1024

	// A reply after slowReply could have held up the others of a batch. It raises the slowness by slowWeight, and any other
	// lowers it by one, so rounds stop if more than about one in nine is slow.
	slowReply   = 40 * time.Millisecond
	slowWeight  = 8
	maxSlowness = 256
)

// pace decides whether an owner's handlers are quick enough for rounds. The zero value is not, until a reply proves it.
type pace struct {
	// quickFor counts down from the last quick reply.
	quickFor, slowness int
}

func (p *pace) note(took time.Duration) {
	p.quickFor = max(p.quickFor-1, 0)
	if took <= quickReply {
		p.quickFor = quickMemory
	}

	if took >= slowReply {
		p.slowness = min(p.slowness+slowWeight, maxSlowness)
	} else {
		p.slowness = max(p.slowness-1, 0)
	}
}

func (p *pace) isQuick() bool { return p.quickFor > 0 && p.slowness < maxSlowness/2 }
