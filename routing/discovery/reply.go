package discovery

import (
	"math/rand/v2"

	"github.com/miekg/dns"

	"github.com/pacelinehq/paceline/fsm"
)

// reply makes the answer to a query, cut to the size that its client accepts.
func (s *Server) reply(req *dns.Msg, from client) *dns.Msg {
	m := new(dns.Msg).SetReply(req)
	m.Compress = true
	opts := 0
	for _, rr := range req.Extra {
		if rr.Header().Rrtype == dns.TypeOPT {
			opts++
		}
	}
	opt := req.IsEdns0()
	if opts > 1 {
		m.Rcode = dns.RcodeFormatError
		return m
	}
	if opt != nil {
		m.SetEdns0(MaxUDPSize, opt.Do()) // RFC 3225: the DO bit is copied
		if opt.Version() != 0 {
			m.Rcode = dns.RcodeBadVers
			return m
		}
	}
	s.resolve(req, m, from)
	cutAndShuffle(m, from.maxSize(opt))
	return m
}

// cutAndShuffle makes a message fit. It keeps the first answers, so that the subset is stable, and
// then shuffles them, because many clients use only one. Only missing answers make the client ask
// again by TCP: the additional addresses can be asked for by their names.
func cutAndShuffle(m *dns.Msg, size int) {
	answers := len(m.Answer)
	m.Truncate(size)

	rand.Shuffle(len(m.Answer), func(i, j int) { m.Answer[i], m.Answer[j] = m.Answer[j], m.Answer[i] })
	if len(m.Extra) > 0 {
		m.Truncate(size) // the order decides which additional names can be compressed
	}
	m.Truncated = len(m.Answer) < answers
}

// resolve fills in the answer.
func (s *Server) resolve(req, m *dns.Msg, from client) {
	if req.Opcode != dns.OpcodeQuery {
		m.Rcode = dns.RcodeNotImplemented
		return
	}
	if len(req.Question) != 1 {
		m.Rcode = dns.RcodeFormatError
		return
	}
	q := req.Question[0]
	name, inside := s.zone.relative(q.Name)
	transfer := q.Qtype == dns.TypeAXFR || q.Qtype == dns.TypeIXFR
	if !inside || transfer || q.Qclass != dns.ClassINET && q.Qclass != dns.ClassANY {
		m.Rcode = dns.RcodeRefused
		return
	}
	found, err := s.look(name)
	if err != nil {
		m.Rcode = dns.RcodeServerFailure
		if opt := m.IsEdns0(); opt != nil {
			opt.Option = append(opt.Option, &dns.EDNS0_EDE{InfoCode: dns.ExtendedErrorCodeNotReady, ExtraText: short(err.Error())})
		}
		return
	}
	m.Authoritative = true
	found.endpoints = pick(found.endpoints, from)
	found.answer(m, &q)
	switch {
	case !found.exists:
		m.Rcode = dns.RcodeNameError
		fallthrough
	case len(m.Answer) == 0:
		m.Ns = []dns.RR{s.zone.soa(s.zone.domain, found.state)}
	}
}

// look finds what stands at a name, or says why this node cannot know.
func (s *Server) look(name []string) (records, error) {
	confirmed := s.cfg.Cluster.Confirmed() // before the state is taken, which may get newer in between
	state := s.cfg.Cluster.State()
	if err := s.usable(state); err != nil {
		return records{}, err
	}
	found := s.zone.find(state, name)
	if !confirmed && !found.apex && len(found.endpoints) == 0 {
		return records{}, fsm.Errorf(fsm.Unavailable, "node", s.cfg.Node, "is not ready: its state may be incomplete; see `paceline status`")
	}
	return found, nil
}

// usable says why a state cannot be answered from.
func (s *Server) usable(state *fsm.State) error {
	if state.ClusterID() == "" {
		return fsm.Errorf(fsm.Unavailable, "node", s.cfg.Node, "has not joined a cluster yet")
	}
	if s.cfg.Ready != nil {
		return s.cfg.Ready()
	}
	return nil
}

func short(text string) string { return text[:min(len(text), maxErrorText)] }
