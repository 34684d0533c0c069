// Package signin remembers who has signed in with a browser.
//
// A session has two halves: a cookie that scripts cannot read, and a text that the page
// keeps for itself and sends as a header. Browsers give a cookie to every port of its
// host, where other programs may listen; other programs do not get the page's half. Both
// are forgotten when this process ends, because another program may then take its port.
package signin

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"net/http"
	"strings"
	"sync"
	"time"
)

const (
	// Header is how the page sends its half.
	Header = "Paceline-Session"
	// TTL is how long a session lasts.
	TTL = 12 * time.Hour
	// maxSessions are kept at most: the oldest makes room.
	maxSessions = 1000
)

// Sessions are those of one process. The zero value has none.
type Sessions[T any] struct {
	mu     sync.Mutex
	byName map[string]*session[T]
}

type session[T any] struct {
	cookie, page string
	until        time.Time
	who          T
	life         context.Context // ends with the session
	end          func()
}

// cookieName is the session's own, as nodes of several clusters may have one host.
func cookieName(r *http.Request, name string) string {
	if r.TLS != nil {
		return "__Host-paceline-" + name
	}
	return "paceline-" + name
}

// Begin signs somebody in. It sets the cookie and returns the page's half.
func (s *Sessions[T]) Begin(w http.ResponseWriter, r *http.Request, who T, now time.Time) (page string) {
	name := strings.ToLower(rand.Text()[:10])
	next := &session[T]{cookie: rand.Text(), page: rand.Text(), until: now.Add(TTL), who: who}
	next.life, next.end = context.WithTimeout(context.Background(), TTL)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byName == nil {
		s.byName = map[string]*session[T]{}
	}
	oldest := ""
	for name, one := range s.byName {
		if !now.Before(one.until) {
			s.drop(name)
		} else if oldest == "" || one.until.Before(s.byName[oldest].until) {
			oldest = name
		}
	}
	if len(s.byName) >= maxSessions {
		s.drop(oldest)
	}
	s.byName[name] = next
	http.SetCookie(w, &http.Cookie{
		Name: cookieName(r, name), Value: next.cookie, Path: "/", MaxAge: int(TTL.Seconds()),
		HttpOnly: true, Secure: r.TLS != nil, SameSite: http.SameSiteStrictMode,
	})
	return name + "_" + next.page
}

// Find returns who has sent a request. Asked is false for one that names no session.
func (s *Sessions[T]) Find(r *http.Request, now time.Time) (who T, found, asked bool) {
	one, asked := s.find(r, now)
	if one == nil {
		return who, false, asked
	}
	return one.who, true, true
}

// Hold has end called when the session that has let a request in ends, until release is called.
func (s *Sessions[T]) Hold(r *http.Request, now time.Time, end func()) (release func() bool) {
	one, asked := s.find(r, now)
	if one != nil {
		return context.AfterFunc(one.life, end)
	}
	if asked && r.Header.Get("Authorization") == "" { // it has ended since
		end()
	}
	return func() bool { return false }
}

func (s *Sessions[T]) find(r *http.Request, now time.Time) (_ *session[T], asked bool) {
	sent := r.Header.Get(Header)
	if sent == "" {
		return nil, false
	}
	name, page, _ := strings.Cut(sent, "_")
	cookie, err := r.Cookie(cookieName(r, name))
	s.mu.Lock()
	defer s.mu.Unlock()
	one := s.byName[name]
	if err != nil || one == nil || !now.Before(one.until) || !same(cookie.Value, one.cookie) || !same(page, one.page) {
		return nil, true
	}
	return one, true
}

// drop ends a session. The caller holds the lock.
func (s *Sessions[T]) drop(name string) {
	if one := s.byName[name]; one != nil {
		one.end()
		delete(s.byName, name)
	}
}

func same(a, b string) bool { return subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1 }

// EndAll signs out everybody whom a condition is true for.
func (s *Sessions[T]) EndAll(which func(T) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, one := range s.byName {
		if which(one.who) {
			s.drop(name)
		}
	}
}

// End signs out whoever has sent a request.
func (s *Sessions[T]) End(r *http.Request, now time.Time) {
	if _, found, _ := s.Find(r, now); !found {
		return
	}
	name, _, _ := strings.Cut(r.Header.Get(Header), "_")
	s.mu.Lock()
	defer s.mu.Unlock()
	s.drop(name)
}
