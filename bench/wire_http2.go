package main

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// http2Wire is HTTP/2 over TLS by net/http's client. Its numbered connections are streams, which share a few real ones.
// h2load cannot replace it: with a rate, h2load sends in bursts, every 10 ms.
type http2Wire struct {
	clients []*http.Client // one for each real connection
	request *http.Request
	answers chan answer

	// Go's timers would be up to a millisecond late, so a timerfd sends the ticks.
	timerFD int
	timer   *os.File
	ticks   chan struct{}
}

func newHTTP2Wire(addr string, certs *certificates, streams int) (*http2Wire, error) {
	request, err := http.NewRequest(http.MethodGet, "https://"+addr+"/", nil)
	if err != nil {
		return nil, err
	}
	request.Host = certs.hosts[0]

	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_CLOEXEC|unix.TFD_NONBLOCK)
	if err != nil {
		return nil, err
	}
	w := &http2Wire{
		request: request, answers: make(chan answer, streams),
		timerFD: fd, timer: os.NewFile(uintptr(fd), "timer"), ticks: make(chan struct{}, 1),
	}
	go w.tick()

	var onlyHTTP2 http.Protocols
	onlyHTTP2.SetHTTP2(true)
	for range http2Conns {
		transport := &http.Transport{Protocols: &onlyHTTP2, TLSClientConfig: certs.clientConfig(request.Host), MaxConnsPerHost: 1, DisableCompression: true}
		w.clients = append(w.clients, &http.Client{Transport: transport, Timeout: attemptDeadline / 2})
	}
	return w, nil
}

// tick runs until the timer is closed.
func (w *http2Wire) tick() {
	expirations := make([]byte, 8)
	for {
		if _, err := w.timer.Read(expirations); err != nil {
			return
		}
		select {
		case w.ticks <- struct{}{}:
		default:
		}
	}
}

func (w *http2Wire) send(stream int) error {
	go func() { w.answers <- answer{stream, w.get(w.clients[stream%len(w.clients)])} }()
	return nil
}

func (w *http2Wire) get(client *http.Client) error {
	res, err := client.Do(w.request)
	if err != nil {
		return err
	}

	size, err := io.Copy(io.Discard, res.Body)
	if err == nil && (res.ProtoMajor != 2 || res.StatusCode != http.StatusOK || size != originBytes) {
		err = fmt.Errorf("%s %s with %d bytes is not an origin's response over HTTP/2", res.Proto, res.Status, size)
	}
	return errors.Join(err, res.Body.Close())
}

func (w *http2Wire) wait(until time.Time, to []answer) ([]answer, error) {
	left := max(time.Until(until), 1) // 0 would stop the timer
	if err := unix.TimerfdSettime(w.timerFD, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(left))}, nil); err != nil {
		return to, err
	}

	select {
	case a := <-w.answers:
		return append(to, a), nil
	case <-w.ticks:
		return to, nil
	}
}

// drop has nothing to do: the client's timeout ends a request before the loop's deadline.
func (*http2Wire) drop(int) {}

func (w *http2Wire) close() {
	_ = w.timer.Close()
	for _, c := range w.clients {
		c.CloseIdleConnections()
	}
}
