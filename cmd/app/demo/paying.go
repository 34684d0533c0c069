package demo

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

const (
	payPause = 300 * time.Millisecond
	// payTimeout outlasts the wait for a new owner after any fault.
	payTimeout = 30 * time.Second
	// openingBalance is that of a new account of the sample application.
	openingBalance = 100
)

// account is a response of the sample application's bank.
type account struct {
	Name           string
	Balance        int64
	Instance, Node string
}

// books are what the clients know. The client of each account pays 1 to the next account.
type books struct {
	// paid counts the acknowledged payments from each account.
	paid []int64
	// failed counts the requests without a successful response, by the address of their proxy.
	failed map[string]int
}

// check fails unless each account has exactly the balance that the acknowledged payments give it.
func (b books) check(accounts []account) error {
	for k, a := range accounts {
		previous := (k + len(accounts) - 1) % len(accounts)
		if want := openingBalance - b.paid[k] + b.paid[previous]; a.Balance != want {
			return fmt.Errorf("a payment was lost or doubled: %s has %d, but must have %d", a.Name, a.Balance, want)
		}
	}
	return nil
}

func (b books) payments() (sum int64) {
	for _, count := range b.paid {
		sum += count
	}
	return sum
}

// failedExceptAt counts the failed requests at all proxies but one.
func (b books) failedExceptAt(proxy string) (sum int) {
	for address, count := range b.failed {
		if address != proxy {
			sum += count
		}
	}
	return sum
}

// paying has a client for each account, which takes the nodes' proxies in turn.
type paying struct {
	names   []string
	http    *http.Client
	proxies atomic.Pointer[[]string]
	stop    context.CancelFunc
	wg      sync.WaitGroup

	// open is held for reading during a payment, and for writing during an audit.
	open sync.RWMutex

	mu    sync.Mutex
	books books
}

func startPaying(ctx context.Context, proxies, names []string) *paying {
	// On a connection that it reuses, net/http would repeat a failed payment, and hide the failure.
	p := &paying{names: names, http: &http.Client{Timeout: payTimeout, Transport: &http.Transport{DisableKeepAlives: true}}}
	p.books = books{paid: make([]int64, len(names)), failed: map[string]int{}}
	p.proxies.Store(&proxies)

	ctx, p.stop = context.WithCancel(ctx)
	for k := range names {
		p.wg.Go(func() {
			for first := k; async.Sleep(ctx, payPause); first++ {
				p.pay(ctx, k, first)
			}
		})
	}
	return p
}

// pay repeats one payment with the same Idempotency-Key, at one proxy after the other, until it is acknowledged.
func (p *paying) pay(ctx context.Context, from, firstProxy int) {
	p.open.RLock()
	defer p.open.RUnlock()
	id, order := rand.Text(), fmt.Sprintf(`{"to": %q, "amount": 1}`, p.names[(from+1)%len(p.names)])

	for try := firstProxy; ; try++ {
		proxy := p.proxy(try)
		_, err := p.send(ctx, http.MethodPost, proxy, p.names[from], id, order)
		p.record(from, proxy, err)
		if err == nil || !async.Sleep(ctx, payPause/10) {
			return
		}
	}
}

func (p *paying) proxy(try int) string {
	proxies := *p.proxies.Load()
	return proxies[try%len(proxies)]
}

func (p *paying) record(from int, proxy string, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err == nil {
		p.books.paid[from]++
	} else {
		p.books.failed[proxy]++
	}
}

func (p *paying) send(ctx context.Context, method, proxy, name, id, order string) (got account, err error) {
	req, err := http.NewRequestWithContext(ctx, method, "http://"+proxy+"/accounts/"+name, strings.NewReader(order))
	if err != nil {
		return got, err
	}
	req.Host = bankGroup
	if method == http.MethodPost {
		req.Header.Set("Content-Type", "application/json")
		req.Header.Set("Idempotency-Key", id)
	}

	resp, err := p.http.Do(req)
	if err != nil {
		return got, err
	}
	defer resp.Body.Close() //nolint:errcheck // nothing to lose
	if resp.StatusCode != http.StatusOK {
		return got, fmt.Errorf("account %s: status %d", name, resp.StatusCode)
	}

	got.Name = name
	err = json.NewDecoder(resp.Body).Decode(&got)
	return got, err
}

// pause waits for the payments that are under way, and lets no other begin until resume. The books stay as returned.
func (p *paying) pause() (b books, resume func()) {
	p.open.Lock()
	return books{paid: slices.Clone(p.books.paid), failed: maps.Clone(p.books.failed)}, p.open.Unlock
}

// readAccounts reads all accounts through one proxy.
func (p *paying) readAccounts(ctx context.Context, proxy string) ([]account, error) {
	var accounts []account
	for _, name := range p.names {
		a, err := p.send(ctx, http.MethodGet, proxy, name, "", "")
		if err != nil {
			return nil, err
		}
		accounts = append(accounts, a)
	}
	return accounts, nil
}

// end stops the clients and waits for them.
func (p *paying) end() {
	p.stop()
	p.wg.Wait()
}
