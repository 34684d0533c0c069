package durablecmd

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"net/http"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/text/format"
)

const (
	// firstPage is the size of a page until more keys have succeeded, so that a bad request reaches few.
	firstPage = 10
	// batchSeconds is how long a batch takes at the full rate.
	batchSeconds = 5
	// maxBatchBytes bounds the encoded keys of a batch. The rest of the API's limit is for the body.
	maxBatchBytes = 512 << 10
	// noteEvery is the time between two lines of progress, if standard error is no terminal.
	noteEvery = 10 * time.Second
)

// sendPauses are those between the attempts for a key.
var sendPauses = async.Backoff{First: time.Second, Max: 30 * time.Second}

// sender is one run of `durable send`. It lists keys into the progress, and sends the open ones in batches. It saves each
// batch as unknown before it sends it, so the file is right whenever the process is killed.
type sender struct {
	out      *output.Printer
	client   *client.Client
	flags    *sendFlags
	group    string
	progress *sendProgress
	// receiptTTL is for how long a key with turns recognizes a repeat.
	receiptTTL time.Duration

	total     int // of the keys, at the start
	lastNote  time.Time
	responses []*keyProgress // of the named keys that have succeeded
}

// run returns nil when no key is left to try, too many have failed, or the user has interrupted it.
func (s *sender) run(ctx context.Context) error {
	s.lastNote = time.Now()
	err := s.count(ctx)
	for isDone := false; !isDone && err == nil && ctx.Err() == nil; {
		isDone, err = s.step(ctx)
	}

	if ctx.Err() != nil {
		err = nil
	}
	return cmp.Or(err, s.progress.save())
}

// step lists a page if that is due, and then sends a batch or waits for one.
func (s *sender) step(ctx context.Context) (isDone bool, err error) {
	if s.needsPage() {
		if err := s.listPage(ctx); err != nil {
			return false, err
		}
	}

	batch, next := s.nextBatch(time.Now())
	switch {
	case len(batch) > 0:
		err = s.send(ctx, batch)
		s.showProgress()
	case !next.IsZero():
		async.Sleep(ctx, time.Until(next))
	default:
		isDone = !s.needsPage()
	}
	return isDone, err
}

// count adds up the keys that the progress has, and those that follow.
func (s *sender) count(ctx context.Context) error {
	p := s.progress
	s.total = p.Succeeded + len(p.Open)

	for cursor, isListed := p.Cursor, p.IsListed; !isListed; {
		page, err := s.list(ctx, cursor, command.MaxPage)
		if err != nil {
			return err
		}

		s.total += len(page.Items)
		cursor, isListed = page.Next, page.Next == ""
		s.out.Progress("counting keys: %d", s.total)
	}
	return nil
}

// needsPage reports whether to list further keys: all listed ones have been tried, and few have failed.
func (s *sender) needsPage() bool {
	p := s.progress
	hasUntried := slices.ContainsFunc(p.Open, func(k *keyProgress) bool { return k.attempts == 0 && s.maySend(k) })
	return !p.IsListed && !hasUntried && len(p.Open) < s.flags.maxFailures
}

func (s *sender) listPage(ctx context.Context) error {
	p := s.progress
	page, err := s.list(ctx, p.Cursor, min(max(firstPage, p.Succeeded), s.batchSize()))
	if err != nil {
		return err
	}

	for _, k := range page.Items {
		p.Open = append(p.Open, &keyProgress{Key: k.Key, KeyBase64: k.KeyBase64})
	}
	p.Cursor, p.IsListed = page.Next, page.Next == ""
	return nil
}

// list reads a page of keys, and tries as often as for a key.
func (s *sender) list(ctx context.Context, cursor string, limit int) (*client.List[client.DurableKey], error) {
	for attempt := 1; ; attempt++ {
		page, err := s.client.ListDurableKeys(ctx, s.group, s.flags.prefix, client.WithCursor(cursor), client.WithLimit(limit))
		if !isTransient(err) || attempt == s.flags.attempts || !async.Sleep(ctx, sendPauses.Nth(attempt)) {
			return page, err
		}
	}
}

func (s *sender) batchSize() int {
	if rate := s.flags.request.Rate; rate > 0 && rate < client.MaxBatchKeys/batchSeconds {
		return rate * batchSeconds
	}
	return client.MaxBatchKeys
}

// maySend reports whether this run has a further attempt for a key.
func (s *sender) maySend(k *keyProgress) bool {
	isFinal := k.attempts >= s.flags.attempts || (k.attempts > 0 && k.isRefused())
	return !isFinal && !s.isTooLate(k)
}

// isTooLate reports whether a repeat could outlast the receipt of a request that may have taken effect.
func (s *sender) isTooLate(k *keyProgress) bool {
	return !k.UnknownSince.IsZero() && !s.flags.force && time.Since(k.UnknownSince) > s.receiptTTL*9/10
}

// nextBatch returns keys that are due, and share an ID. If there are none, next is when one will be due, or zero.
func (s *sender) nextBatch(now time.Time) (batch []*keyProgress, next time.Time) {
	size := 0
	for _, k := range s.progress.Open {
		switch {
		case !s.maySend(k):
		case k.nextTry.After(now):
			if next.IsZero() || k.nextTry.Before(next) {
				next = k.nextTry
			}
		case len(batch) == s.batchSize() || size > maxBatchBytes:
			return batch, next
		case len(batch) == 0 || k.Refusals == batch[0].Refusals:
			batch = append(batch, k)
			size += base64.StdEncoding.EncodedLen(len(k.exact()))
		}
	}
	return batch, next
}

// send makes one attempt for the keys of a batch.
func (s *sender) send(ctx context.Context, batch []*keyProgress) error {
	p, request := s.progress, s.flags.request
	request.ID = fmt.Sprint(p.ID, "-", batch[0].Refusals)

	before := make([]time.Time, len(batch))
	for n, k := range batch {
		request.KeysBase64 = append(request.KeysBase64, base64.StdEncoding.EncodeToString([]byte(k.exact())))
		before[n] = k.UnknownSince
		if k.UnknownSince.IsZero() && request.Method != http.MethodGet {
			k.UnknownSince = time.Now().UTC()
		}
	}

	var responses []client.DurableResponse
	err := p.save()
	if err == nil {
		responses, err = s.call(ctx, request)
	}

	for n, k := range batch {
		if n >= len(responses) || !responses[n].Unknown {
			k.UnknownSince = before[n]
		}
		if n < len(responses) {
			s.record(k, responses[n])
		}
	}
	p.Open = slices.DeleteFunc(p.Open, (*keyProgress).hasSucceeded)
	return err
}

// call sends a request to a node, and waits for its responses until a second interrupt. The failure of a node becomes the
// response of each key. After an error, no key has got the request.
func (s *sender) call(ctx context.Context, request client.DurableRequest) ([]client.DurableResponse, error) {
	callCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	stop := context.AfterFunc(ctx, func() {
		untilSecondSignal, stop := signal.NotifyContext(callCtx, os.Interrupt, syscall.SIGTERM)
		defer stop()
		<-untilSecondSignal.Done()
		cancel()
	})
	defer stop()

	result, err := s.client.SendToDurableKeys(callCtx, s.group, request)
	switch {
	case err == nil:
		return result.Items, nil
	case isTransient(err) || client.CodeOf(err) == fsm.Internal:
		failure := client.DurableResponse{Text: exit.ProblemOf(err).Detail, Unknown: true}
		return slices.Repeat([]client.DurableResponse{failure}, len(request.KeysBase64)), nil
	}
	return nil, err
}

// isTransient reports whether an error may pass, as when a node has failed.
func isTransient(err error) bool {
	code := exit.CodeOf(err)
	return err != nil && (code == exit.NoLeader || code == exit.Timeout)
}

// record notes the response to an attempt for a key.
func (s *sender) record(k *keyProgress, r client.DurableResponse) {
	k.Status, k.Text = r.Status, r.Text
	k.attempts++
	k.nextTry = time.Now().Add(sendPauses.Nth(k.attempts))

	switch {
	case k.hasSucceeded():
		k.UnknownSince = time.Time{}
		s.progress.Succeeded++
	case k.isRefused():
		k.UnknownSince = time.Time{}
		k.Refusals++
	}

	if k.hasSucceeded() && !s.flags.all && s.flags.prefix == "" {
		s.responses = append(s.responses, k)
	}
}

func (s *sender) showProgress() {
	p := s.progress
	line := fmt.Sprintf("%d of %s succeeded, %d failing", p.Succeeded, format.Count(max(s.total, p.Succeeded), "key"), len(p.failures()))
	s.out.Progress("%s", line)

	if !output.IsTerminal(s.out.Stderr) && time.Since(s.lastNote) >= noteEvery {
		s.out.Notef("%s", line)
		s.lastNote = time.Now()
	}
}

// explainStop says why keys are left, and how to continue.
func (s *sender) explainStop(ctx context.Context) {
	p := s.progress
	switch {
	case ctx.Err() != nil:
		s.out.Notef("interrupted")
	case !p.IsListed && len(p.Open) >= s.flags.maxFailures:
		s.out.Notef("stopped at --max-failures %d, before the last key", s.flags.maxFailures)
	}

	if slices.ContainsFunc(p.Open, s.isTooLate) {
		s.out.Notef("some keys with the status unknown were not tried again, because they might take the request twice; check them, or add --force")
	} else if p.path != "" && slices.ContainsFunc(p.Open, func(k *keyProgress) bool { return !k.UnknownSince.IsZero() }) {
		s.out.Notef("keys with the status unknown may have taken the request; continue within %s, while a repeat is recognized", format.Duration(s.receiptTTL*9/10))
	}

	if p.path != "" {
		s.out.Notef("to continue, and to try the failed keys again, repeat this command")
	}
}
