package proxy

import (
	"bytes"
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/session"
)

const (
	// stampSuffix makes the name of the stamp's cookie from that of the session's.
	stampSuffix = ".expires"
	// streamedMark ends the stamp of a session that has opened a stream.
	streamedMark = "s"
	// proofMark precedes the stamp's proof.
	proofMark = "."
)

// stamp is a second cookie, which says when the id of a hash or shared session expires. The first cookie must stay the
// bare id, as all releases read it. A client that edits or drops its stamp only keeps its own id, never expired data.
// Its form is EXPIRES[s][.PROOF].
type stamp struct {
	expires uint32 // in seconds of Unix time; 0 if the request has no stamp
	// hasStreamed says that the session has opened a stream. Nothing records how long a stream
	// of a session without data has lasted, so such an id does not expire.
	hasStreamed bool
	proof       []byte // see [session.Keys.Proof]
}

// parseStamp returns the zero stamp for a value that is malformed.
func parseStamp(value []byte) stamp {
	value, proof, _ := bytes.Cut(value, []byte(proofMark))
	digits, hasStreamed := bytes.CutSuffix(value, []byte(streamedMark))
	expires, err := strconv.ParseUint(string(digits), 10, 32)
	if err != nil {
		return stamp{}
	}
	return stamp{uint32(expires), hasStreamed, proof}
}

func (s stamp) appendTo(b []byte) []byte {
	b = strconv.AppendUint(b, uint64(s.expires), 10)
	if s.hasStreamed {
		b = append(b, streamedMark...)
	}
	if len(s.proof) > 0 {
		b = append(b, proofMark...)
		b = append(b, s.proof...)
	}
	return b
}

// openID reads the cookies of a hash or shared session.
func (s *sessionState) openID(pending []byte) {
	k := s.k
	s.id = string(http1.CookieValue(k.req.Fields, k.t.cookie.name))
	s.stamp = parseStamp(http1.CookieValue(k.req.Fields, k.t.cookie.stampName))
	isRefused := s.id != "" && !s.checkID()
	if isRefused {
		k.t.events.badCookies.Add(1)
	}

	if s.id != "" && !isRefused && !s.hasIDExpired() {
		s.seal = s.seal || s.isDue(s.stamp.expires)
		return
	}
	if s.adoptPending(pending) {
		return
	}

	s.id, s.stamp = s.newID(), stamp{}
	s.isNew, s.isUnchecked = true, false
	s.seal = !isRefused || k.p.cfg.Cluster.Confirmed() // a node that is far behind may lack the key of a good cookie
}

// checkID reports whether the session may have the id that the client has sent: a proxy has issued it, or the program has set it.
func (s *sessionState) checkID() bool {
	keys, group := s.k.p.sessionKeys(), s.k.t.group
	switch {
	case keys != nil && keys.IsIssued(group, s.id):
		return true
	case !session.ValidID(s.id):
		return false
	case keys != nil && keys.IsProof(group, s.id, s.stamp.proof):
		return true
	case keys == nil:
		s.isUnchecked = true
		return true
	case s.mayPredateSigning():
		s.seal = true // it gets a proof
		return true
	}
	return false
}

// mayPredateSigning reports whether an unsigned id may be that of a session which has been alive since before the upgrade.
func (s *sessionState) mayPredateSigning() bool {
	until, hadUnsigned := s.k.p.cfg.Cluster.State().UnsignedIDsUntil(s.k.t.group)
	if !hadUnsigned {
		return false
	}

	use := s.use()
	window := use.ttl
	if s.stamp.hasStreamed && session.HasIssuedForm(s.id) { // no response can carry a proof during a stream
		window += cookieGrace
	}

	data := use.data()
	return s.k.p.sessionTime().Sub(until) < window || (data != nil && data.UpdatedAt.Before(until))
}

// isEcho reports whether an id that the program sets may be one that the client has sent, and the proxy has not accepted.
// A program that extends its cookie's life sets it again, which must not let the client choose its id. The program may
// read any cookie of the name, in any case. Frameworks decode escapes in many ways, so a value that is no id may stand for any.
func (s *sessionState) isEcho(id string) bool {
	if id == s.id {
		return false
	}

	for _, f := range s.k.req.Fields {
		if !http1.EqualName(f.Name, "Cookie") {
			continue
		}
		for pair := range strings.SplitSeq(string(f.Value), ";") {
			name, value, _ := strings.Cut(pair, "=")
			value = strings.Trim(value, "\" \t")
			mayBeID := value == id || (value != "" && !session.ValidID(value))
			if mayBeID && strings.EqualFold(strings.TrimSpace(name), s.k.t.cookie.name) {
				return true
			}
		}
	}
	return false
}

// hasIDExpired reports whether the session was idle for its ttl. Its id is then replaced, so that whoever has learnt
// it does not get the client's next session. A node whose state may be old cannot tell, and keeps the id.
func (s *sessionState) hasIDExpired() bool {
	isStampOver := s.stamp.expires != 0 && s.stamp.expires <= s.k.p.unix() && !s.stamp.hasStreamed
	return isStampOver && s.k.p.cfg.Cluster.Confirmed() && !s.use().isAlive()
}

func (s *sessionState) newID() string { return s.k.p.sessionKeys().NewID(s.k.t.group) }

// renewedStamp returns the stamp for an id: that of the session, or one that the program has set.
func (s *sessionState) renewedStamp(id string) stamp {
	p, renewed := s.k.p, s.stamp
	renewed.expires = p.unix() + s.ttl()

	if keys := p.sessionKeys(); keys != nil && !s.isUnchecked {
		renewed.proof = keys.Proof(s.k.t.group, id)
	}
	return renewed
}
