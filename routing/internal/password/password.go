// Package password checks basic authentication for the proxy. It bounds guesses, and the CPU that bcrypt takes.
package password

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/crypto/bcrypt"
	"golang.org/x/sync/singleflight"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/htpasswd"
	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/problem"
	"github.com/pacelinehq/paceline/routing/internal/timed"
)

// Secrets decrypts the secrets that hold the passwords of services.
type Secrets interface {
	// OpenSecret returns a secret's value. It may wait until ctx ends.
	OpenSecret(ctx context.Context, s *fsm.Secret) ([]byte, error)
}

const (
	// openTimeout bounds the decryption of a secret, and reopenAfter is the pause after a failure.
	openTimeout = 2 * time.Second
	reopenAfter = time.Second

	// hashWait bounds a request's wait for its turn at bcrypt.
	hashWait = 10 * time.Second
	// maxHashDebt is the [guesses.debt] above which a client gets no hash: about five wrong passwords.
	maxHashDebt = 4 * guessInterval
	// bcryptInput is how much of a password bcrypt reads.
	bcryptInput = 72
)

// Checker has what the logins of all services on a node share.
type Checker struct {
	// CompareHash is bcrypt's comparison. Tests replace it before the first login.
	CompareHash func(hash, password []byte) error

	life    context.Context
	clock   timed.Clock
	log     *slog.Logger
	secrets Secrets
	hashing chan struct{} // the one slot for comparing a password with a hash
}

// NewChecker returns the checker of a node. All its waits end with life. Without secrets it admits nobody.
func NewChecker(life context.Context, clk timed.Clock, log *slog.Logger, secrets Secrets) *Checker {
	return &Checker{CompareHash: bcrypt.CompareHashAndPassword, life: life, clock: clk, log: log, secrets: secrets, hashing: make(chan struct{}, 1)}
}

// Open returns the logins of a service's secret, which is nil if it is missing. They take over the failed logins of
// before, which may be nil. Open begins to decrypt the secret, since a proxy may outlive its node's keys.
func (c *Checker) Open(group string, secret *fsm.Secret, before *Logins) *Logins {
	l := &Logins{checker: c, group: group, secret: secret, guesses: &guesses{}, queue: &hashQueue{}}
	if before != nil {
		l.guesses = before.guesses
		l.queue = before.queue
	}
	go l.load()
	return l
}

// Logins checks passwords against one value of a service's secret. It admits nobody while it cannot read that value.
type Logins struct {
	checker *Checker
	group   string
	secret  *fsm.Secret // nil if it is missing
	users   atomic.Pointer[map[string]*login]

	// guesses and queue outlive the secret's value. Only the request that has the queue's turn waits for
	// the checker's one slot, so services take turns there.
	guesses *guesses
	queue   *hashQueue
	// checks lets the identical requests of a client, such as those of one page, share one place in the queue.
	checks singleflight.Group

	opening sync.Mutex
	openAt  time.Duration // when the next attempt may be made
}

// login holds the password of one user.
type login struct {
	hash []byte // by bcrypt; nil for a password in plain text
	// digest is the SHA-256 of the password. For a hash it is nil until the user has logged in; then no request needs bcrypt.
	digest atomic.Pointer[[sha256.Size]byte]
	// strikes counts the hashes that were wasted on this user's name. The lock of the [hashQueue] guards it.
	strikes int
}

// load returns the users, or nil if the secret cannot be read now.
func (l *Logins) load() map[string]*login {
	if users := l.users.Load(); users != nil {
		return *users
	}

	l.opening.Lock()
	defer l.opening.Unlock()
	if users := l.users.Load(); users != nil {
		return *users
	}
	if l.checker.clock.Now() < l.openAt {
		return nil
	}

	users, err := l.open()
	if err != nil {
		if l.openAt == 0 && l.checker.life.Err() == nil {
			l.checker.log.Warn("cannot read the passwords of a service; its requests get 503", "group", l.group, "err", err)
		}
		l.openAt = l.checker.clock.Now() + reopenAfter
		return nil
	}
	l.users.Store(&users)
	return users
}

func (l *Logins) open() (map[string]*login, error) {
	if l.secret == nil || l.checker.secrets == nil {
		return nil, errors.New("this node does not have its secret")
	}

	ctx, cancel := context.WithTimeout(l.checker.life, openTimeout)
	defer cancel()
	value, err := l.checker.secrets.OpenSecret(ctx, l.secret)
	if err != nil {
		return nil, err
	}
	passwords, err := htpasswd.Parse(value)
	if err != nil {
		return nil, err
	}
	if warning, err := htpasswd.Check(value); err != nil {
		l.checker.log.Warn("some users of a service cannot log in; set its secret again", "group", l.group, "secret", l.secret.Name, "err", err)
	} else if warning != "" {
		l.checker.log.Warn("a password of a service may be a hash", "group", l.group, "secret", l.secret.Name, "reason", warning)
	}

	users := map[string]*login{}
	for name, password := range passwords {
		users[name] = &login{}
		if password.IsHash {
			users[name].hash = []byte(password.Text)
		} else {
			users[name].digest.Store(new(sha256.Sum256([]byte(password.Text))))
		}
	}
	return users, nil
}

// Authenticate checks an Authorization field. It returns the user's name, or else a response with a status other than 0.
func (l *Logins) Authenticate(client netip.Addr, authorization []byte) (user string, refusal problem.Response) {
	users := l.load()
	if users == nil {
		return "", problem.Response{Status: http.StatusServiceUnavailable, Code: "unavailable", Cause: problem.CausePasswords, RetryAfter: reopenAfter,
			Message: "the proxy cannot read the secret with the service's passwords"}
	}

	ask := problem.Response{Status: http.StatusUnauthorized, Code: "unauthorized", AsksForPassword: true, Message: "the service requires a user name and a password"}
	name, password, ok := parseBasicAuth(authorization)
	if !ok {
		return "", ask
	}

	u := users[string(name)]
	if u != nil && u.hash != nil {
		password = password[:min(len(password), bcryptInput)]
		if u.digest.Load() == nil && !l.checkHashOnce(u, name, password, client) {
			return "", tooManyLogins(guessInterval)
		}
	}

	isRight := u.accepts(password)
	if wait := l.guesses.count(client, l.checker.clock.Now(), isRight); wait > 0 {
		return "", tooManyLogins(wait)
	}
	if !isRight {
		ask.Message = "the user name or the password is wrong"
		return "", ask
	}
	return string(name), problem.Response{}
}

func tooManyLogins(wait time.Duration) problem.Response {
	return problem.Response{Status: http.StatusTooManyRequests, Code: "exhausted", RetryAfter: wait, Message: "there have been too many attempts to log in"}
}

// accepts reports whether a password matches the user's digest. The user may be nil.
func (u *login) accepts(password []byte) bool {
	sent := sha256.Sum256(password)
	if u == nil {
		return false
	}

	digest := u.digest.Load()
	return digest != nil && subtle.ConstantTimeCompare(digest[:], sent[:]) == 1
}

// checkHashOnce is [Logins.checkHash], or the result of the same check if that is under way.
func (l *Logins) checkHashOnce(u *login, name, password []byte, client netip.Addr) bool {
	key := fmt.Sprintf("%s %s:%s", client, name, password) // a name has no colon
	isChecked, _, _ := l.checks.Do(key, func() (any, error) { return l.checkHash(u, password, client), nil })
	return isChecked.(bool)
}

// checkHash stores the digest of a password that matches the user's hash. It reports false if the password could not be checked.
func (l *Logins) checkHash(u *login, password []byte, client netip.Addr) bool {
	isInDebt := func() bool { return l.guesses.debt(client, l.checker.clock.Now()) > maxHashDebt }
	if isInDebt() {
		return false
	}

	ctx, cancel := context.WithTimeout(l.checker.life, hashWait)
	defer cancel()
	if !l.queue.await(ctx, u, client, l.checker.clock.Now()) {
		isKnown := u.digest.Load() != nil
		if !isKnown {
			l.queue.noteRefusal(l.checker.clock.Now())
		}
		return isKnown
	}
	isWrong := false
	defer func() { l.queue.done(isWrong) }()

	if u.digest.Load() != nil {
		return true
	}
	if isInDebt() { // its burst may have failed meanwhile
		return false
	}
	if !acquire(ctx, l.checker.hashing) {
		l.queue.noteRefusal(l.checker.clock.Now())
		return false
	}

	began := l.checker.clock.Now()
	isWrong = l.checker.CompareHash(u.hash, password) != nil
	if !isWrong {
		u.digest.Store(new(sha256.Sum256(password)))
	}
	time.AfterFunc(l.checker.clock.Now()-began, func() { <-l.checker.hashing }) // so hashes take at most half a core
	return true
}

// IsRefusing reports whether a first login got 429 within the last 30 seconds, because too many passwords waited for bcrypt.
func (l *Logins) IsRefusing() bool { return l.queue.isRefusing(l.checker.clock.Now()) }

// acquire takes a slot, and reports false if ctx ends first.
func acquire(ctx context.Context, slots chan<- struct{}) bool {
	select {
	case slots <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

// parseBasicAuth reads the value of an Authorization field (RFC 7617). bcrypt would take a NUL for the password's end.
func parseBasicAuth(value []byte) (user, password []byte, ok bool) {
	scheme, encoded, _ := bytes.Cut(value, []byte(" "))
	if !http1.EqualName(scheme, "Basic") {
		return nil, nil, false
	}

	decoded, err := base64.StdEncoding.AppendDecode(nil, bytes.TrimSpace(encoded))
	if err != nil || bytes.IndexByte(decoded, 0) >= 0 {
		return nil, nil, false
	}
	return bytes.Cut(decoded, []byte(":"))
}
