package proxy

import (
	"bytes"
	"crypto/rand"
	"encoding/hex"
	"strconv"

	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/session"
)

const (
	// stampSuffix makes the name of the stamp's cookie from that of the session's.
	stampSuffix = ".expires"
	// streamedMark ends the stamp of a session that has opened a stream.
	streamedMark = "s"
)

// stamp is a second cookie, which says when the id of a hash or shared session expires. The first cookie must stay the
// bare id, as all releases read it. A client that edits or drops its stamp only keeps its own id, never expired data.
type stamp struct {
	expires uint32 // in seconds of Unix time; 0 if the request has no stamp
	// hasStreamed says that the session has opened a stream. Nothing records how long a stream
	// of a session without data has lasted, so such an id does not expire.
	hasStreamed bool
}

// parseStamp returns the zero stamp for a value that is malformed.
func parseStamp(value []byte) stamp {
	digits, hasStreamed := bytes.CutSuffix(value, []byte(streamedMark))
	expires, err := strconv.ParseUint(string(digits), 10, 32)
	if err != nil {
		return stamp{}
	}
	return stamp{uint32(expires), hasStreamed}
}

func (s stamp) appendTo(b []byte) []byte {
	b = strconv.AppendUint(b, uint64(s.expires), 10)
	if s.hasStreamed {
		b = append(b, streamedMark...)
	}
	return b
}

// openID reads the cookies of a hash or shared session. Whoever makes up an id only makes up a session.
func (s *sessionState) openID(cookie, pending []byte) {
	s.id = string(cookie)
	s.stamp = parseStamp(http1.CookieValue(s.k.req.Fields, s.k.t.cookie.stampName))
	if session.ValidID(s.id) && !s.hasIDExpired() {
		s.seal = s.isDue(s.stamp.expires)
		return
	}
	if s.adoptPending(pending) {
		return
	}

	s.id, s.stamp = newSessionID(), stamp{}
	s.isNew, s.seal = true, true
}

// hasIDExpired reports whether the session was idle for its ttl. Its id is then replaced, so that whoever has learnt
// it does not get the client's next session. A node whose state may be old cannot tell, and keeps the id.
func (s *sessionState) hasIDExpired() bool {
	isStampOver := s.stamp.expires != 0 && s.stamp.expires <= s.k.p.unix() && !s.stamp.hasStreamed
	return isStampOver && s.k.p.cfg.Cluster.Confirmed() && !s.use().isAlive()
}

// newSessionID makes the id of a session: its key, in hexadecimal digits.
func newSessionID() string {
	var key [16]byte
	_, _ = rand.Read(key[:]) // never fails: it ends the process instead
	return hex.EncodeToString(key[:])
}
