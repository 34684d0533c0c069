package sim

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

const (
	// longestStall is how long a request may be held up at one place, without any fault.
	longestStall = 3 * time.Second
	longestDelay = 4 * time.Second // of an alarm
	// ownerWait is how long a proxy holds a request whose key has no owner.
	ownerWait = 5 * time.Second
	// maxAttempts is how often a program reads and writes for one request.
	maxAttempts = 3
)

func oneIn(n int) bool { return rand.IntN(n) == 0 }

// drawStall returns a short time, and sometimes one so long that the key moves meanwhile.
func drawStall() time.Duration {
	most := 20 * time.Millisecond
	if oneIn(15) {
		most = longestStall
	}
	return rand.N(most)
}

// openPorts implements [agent.InternalPorts] without a listener. The programs call their node's storage directly.
type openPorts struct{ m *machine }

func (p openPorts) Host(context.Context, *fsm.Template) (string, error) { return p.m.addr(), nil }

func (openPorts) Check(context.Context, string, int) error { return nil }

// keyRouter finds the owners of keys for the proxy of one process. It routes by its node's state, however old that is.
type keyRouter struct {
	m     *machine
	epoch int
}

// route waits until the key has an owner that runs, and can be reached.
func (p keyRouter) route(ctx context.Context, key string) (durablekeys.Caller, *machine, error) {
	ctx, cancel := context.WithTimeout(ctx, ownerWait)
	defer cancel()

	for {
		c, host := p.m.w.ownerOf(p.m.stateOrEmpty(), key)
		if host != nil && p.reaches(host) && host.runs(c.Instance) {
			return c, host, nil
		}
		if err := pause(ctx, 100*time.Millisecond); err != nil {
			return c, nil, err
		}
	}
}

func (p keyRouter) reaches(host *machine) bool {
	from, to, net := p.m.addr(), host.addr(), p.m.w.net
	isCut := host != p.m && (net.Path(from, to).CutStreams || net.Path(to, from).CutStreams)
	return !isCut && p.m.sameProcess(p.epoch)
}

// runs reports whether an instance is running on the machine.
func (m *machine) runs(instance string) bool {
	return slices.ContainsFunc(m.runningInstances(), func(st driver.Status) bool { return st.ID == instance })
}

// keyProxy stands for the proxy of one process.
type keyProxy struct {
	d *durableLoad
	keyRouter
}

// SendAlarm implements [durablekeys.AlarmSender].
func (p keyProxy) SendAlarm(ctx context.Context, d durablekeys.Delivery) (int, error) {
	c, epoch := p.m.process()
	if epoch != p.epoch || c == nil {
		return 0, errCrashed
	}

	p.d.history.addDelivery(&delivery{key: d.Key, alarm: d.Alarm, node: p.m.name, at: time.Now(), clusterTime: c.Now()})
	return p.send(ctx, d)
}

// send returns the status of the owner's response. The owner goes on if ctx ends first.
func (p keyProxy) send(ctx context.Context, d durablekeys.Delivery) (int, error) {
	c, host, err := p.route(ctx, d.Key)
	if err != nil {
		return 0, err
	}
	if !d.MayReach(c.Instance) {
		return http.StatusMisdirectedRequest, nil
	}
	c.Alarm = d.Alarm

	response := make(chan int, 1)
	p.d.requests.Go(func() { response <- p.d.owner(c.Instance).handle(host, c) })
	select {
	case <-ctx.Done():
		return 0, ctx.Err()
	case status := <-response:
		if !p.reaches(host) {
			return 0, errors.New("the response was lost")
		}
		return status, nil
	}
}

// keyOwner is the program of one instance. It never learns of a move, except by a refusal.
type keyOwner struct {
	d        *durableLoad
	instance string
	// hasCache makes it write at the revision that it saw last, without a read.
	hasCache bool

	mu    sync.Mutex
	cache map[durablekeys.Address]uint64
}

// owner returns the program of an instance. Every second one has a cache.
func (d *durableLoad) owner(instance string) *keyOwner {
	d.mu.Lock()
	defer d.mu.Unlock()

	if d.owners[instance] == nil {
		d.owners[instance] = &keyOwner{d: d, instance: instance, hasCache: len(d.owners)%2 == 0, cache: map[durablekeys.Address]uint64{}}
	}
	return d.owners[instance]
}

// work is what the program does between two steps.
func (o *keyOwner) work() {
	time.Sleep(drawStall())
	time.Sleep(o.d.frozenFor(o.instance))
}

// handle serves a client's request, or an alarm.
func (o *keyOwner) handle(host *machine, c durablekeys.Caller) (status int) {
	o.work()
	if c.Alarm == 0 {
		return o.update(host, c)
	}

	if !o.d.isOver.Load() && oneIn(5) {
		return http.StatusInternalServerError
	}
	status = o.update(host, c)

	o.work() // the key may get a newer alarm before the response
	if status == http.StatusOK {
		o.d.history.addSuccess(c.Key, c.Alarm)
	}
	return status
}

// update reads the key, and mostly writes it.
func (o *keyOwner) update(host *machine, c durablekeys.Caller) (status int) {
	ctx := context.Background()
	onlyReads := oneIn(3)

	for range maxAttempts {
		revision, isCached := o.cached(c.Address)
		if !isCached || onlyReads {
			read := o.d.read(ctx, host, c)
			if o.learn(read); read.outcome != outcomeOK || onlyReads {
				return read.status()
			}
			revision = read.revision
		}

		o.work()
		write := o.d.write(ctx, host, c, revision, o.drawChange())
		if o.learn(write); write.kind != fsm.StaleRevision {
			return write.status()
		}
	}
	return http.StatusInternalServerError
}

func (o *keyOwner) drawChange() (c keyChange) {
	c.deletes = oneIn(8)
	delay := rand.N(longestDelay)

	switch n := rand.IntN(20); {
	case o.d.isOver.Load():
	case n < 3:
		c.alarm = &durablekeys.AlarmChange{Delay: delay}
	case n < 5:
		c.alarm = &durablekeys.AlarmChange{At: time.Now().Add(delay - time.Second).Truncate(time.Millisecond)}
	case n < 6:
		c.alarm = &durablekeys.AlarmChange{}
	case n < 7:
		c.alarm = &durablekeys.AlarmChange{Cancel: true}
	}
	return c
}

func (o *keyOwner) cached(a durablekeys.Address) (revision uint64, isCached bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	revision, isCached = o.cache[a]
	return revision, isCached
}

func (o *keyOwner) learn(op *durableOp) {
	o.mu.Lock()
	defer o.mu.Unlock()

	if o.hasCache && op.outcome == outcomeOK {
		o.cache[op.caller.Address] = op.revision
	} else {
		delete(o.cache, op.caller.Address)
	}
}
