// Command faulty is an HTTP service that always passes its health check, and serves as badly as its
// environment says:
//
//	LATENCY      how long each request takes
//	FAIL_SHARE   the share of requests, from 0 to 1, that get a 500
//	FAIL_IF      a URL that is asked at the start, with the node's name appended; that happens only if it responds "true"
//	FAIL_AFTER   how long the process works before that begins
//	HOARD_AFTER  how long it runs before it allocates hoardBytes
//	VERSION      the body of each response
//
// A request with the parameter "outage" gets a 500 from every version, as if their database were down. It also
// speaks h2c, where a gRPC call fails with INTERNAL in its trailers instead.
package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"
)

const (
	hoardBytes = 96 << 20
	grpcType   = "application/grpc"
)

// hoard keeps the allocation from being collected.
var hoard []byte

func main() {
	hoardAfter := duration("HOARD_AFTER")
	if hoardAfter > 0 {
		time.AfterFunc(hoardAfter, func() { hoard = bytes.Repeat([]byte{1}, hoardBytes) })
	}

	http.HandleFunc("/healthz", func(http.ResponseWriter, *http.Request) {})
	http.HandleFunc("/", newHandler())
	server := &http.Server{Addr: net.JoinHostPort(os.Getenv("PACELINE_ADDRESS"), os.Getenv("PORT")), Protocols: new(http.Protocols)}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetUnencryptedHTTP2(true)

	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	go func() {
		err := server.ListenAndServe()
		if err != http.ErrServerClosed {
			log.Fatal(err)
		}
	}()

	<-ctx.Done()
	_ = server.Shutdown(context.Background())
}

func newHandler() http.HandlerFunc {
	latency := duration("LATENCY")
	failFrom := time.Now().Add(duration("FAIL_AFTER"))
	failShare, _ := strconv.ParseFloat(os.Getenv("FAIL_SHARE"), 64) // 0 if it is not set
	if url := os.Getenv("FAIL_IF"); url != "" && !ask(url+os.Getenv("PACELINE_NODE")) {
		failShare = 0
	}
	version := os.Getenv("VERSION")

	return func(w http.ResponseWriter, r *http.Request) {
		<-time.After(latency)

		isFaulty := time.Now().After(failFrom) && rand.Float64() < failShare
		if r.Header.Get("Content-Type") == grpcType {
			endCall(w, version, isFaulty)
			return
		}
		if isFaulty || r.URL.Query().Has("outage") {
			w.WriteHeader(http.StatusInternalServerError)
		}
		fmt.Fprint(w, version)
	}
}

// ask reports whether a URL responds with "true".
func ask(url string) bool {
	resp, err := http.Get(url)
	if err != nil {
		log.Fatal(err)
	}
	defer resp.Body.Close()

	body, err := io.ReadAll(resp.Body)
	if err != nil {
		log.Fatal(err)
	}
	return string(body) == "true"
}

func endCall(w http.ResponseWriter, body string, isFaulty bool) {
	status := "0"
	if isFaulty {
		status = "13"
	}

	w.Header().Set("Content-Type", grpcType)
	w.Header().Set("Trailer", "Grpc-Status")
	fmt.Fprint(w, body)
	w.Header().Set("Grpc-Status", status)
}

// duration reads a variable, which is 0 if it is not set.
func duration(name string) time.Duration {
	d, _ := time.ParseDuration(os.Getenv(name))
	return d
}
